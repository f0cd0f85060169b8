//! The versions of the manifest. Only the first use of a feature raises the version, so that an
//! upgrade can be rolled back until then. `docs/format.md` says what each version has added.

/// The version of a directory without features.
pub const VERSION: u32 = 7;
/// The newest version that can be read.
pub const VERSION_MAX: u32 = VERSION_WITH_FLAGS;
/// The version of a directory whose only feature is a split.
const VERSION_WITH_SPLITS: u32 = 8;
/// The first version that has a flag for each feature.
pub(super) const VERSION_WITH_FLAGS: u32 = 9;

const SPLIT_FLAG: u32 = 1;
const POOLS_FLAG: u32 = 2;
const ALARMS_FLAG: u32 = 4;
const REDACTIONS_FLAG: u32 = 8;

/// What a reader of a data directory has to know. A feature is never removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "each is a stored flag")]
pub struct Features {
    /// A split has begun.
    pub split: bool,
    /// A pool was created.
    pub pools: bool,
    /// An alarm was set in a pool.
    pub alarms: bool,
    /// A stream was redacted.
    pub redactions: bool,
}

impl Features {
    /// The features of a new directory.
    pub const NONE: Self = Self { split: false, pools: false, alarms: false, redactions: false };
    /// Only a split.
    pub const SPLIT: Self = Self { split: true, ..Self::NONE };
    /// Only pools.
    pub const POOLS: Self = Self { pools: true, ..Self::NONE };
    /// Pools with alarms.
    pub const ALARMS: Self = Self { alarms: true, ..Self::POOLS };
    /// Only redactions.
    pub const REDACTIONS: Self = Self { redactions: true, ..Self::NONE };

    /// The features of both.
    #[must_use]
    pub fn with(self, other: Self) -> Self {
        Self {
            split: self.split || other.split,
            pools: self.pools || other.pools,
            alarms: self.alarms || other.alarms,
            redactions: self.redactions || other.redactions,
        }
    }

    /// Whether these have all of `other`.
    pub fn include(self, other: Self) -> bool {
        self.with(other) == self
    }

    /// The oldest version that has them.
    pub fn version(self) -> u32 {
        match self {
            Self::NONE => VERSION,
            Self::SPLIT => VERSION_WITH_SPLITS,
            _ => VERSION_WITH_FLAGS,
        }
    }

    /// The features of a version without flags.
    pub fn of_version(version: u32) -> Self {
        Self { split: version == VERSION_WITH_SPLITS, ..Self::NONE }
    }

    pub(super) fn flags(self) -> u32 {
        u32::from(self.split) * SPLIT_FLAG
            + u32::from(self.pools) * POOLS_FLAG
            + u32::from(self.alarms) * ALARMS_FLAG
            + u32::from(self.redactions) * REDACTIONS_FLAG
    }

    /// `None` if a flag is unknown.
    pub(super) fn of_flags(flags: u32) -> Option<Self> {
        let known = Self {
            split: flags & SPLIT_FLAG != 0,
            pools: flags & POOLS_FLAG != 0,
            alarms: flags & ALARMS_FLAG != 0,
            redactions: flags & REDACTIONS_FLAG != 0,
        };
        (known.flags() == flags).then_some(known)
    }
}
