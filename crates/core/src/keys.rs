//! Creates and revokes API keys. They are stored in the log, in the shard of the base namespace.

use std::sync::Arc;

use crate::access::{Key, KeyId};
use crate::decision::{Decision, Logged, Receipt, Undecided};
use crate::entry::{Effects, Entry};
use crate::ids::{BucketId, Lsn};
use crate::refusal::Refusal;
use crate::state::{State, View};
use crate::values::Now;

/// How many expired keys a full table drops at once, unless the new key needs more room.
const EXPIRED_KEYS_A_GROUP: usize = 256;

pub(crate) fn create(
    view: &View<'_>,
    key: &Key,
    keys_max: usize,
    now: Now,
) -> Result<Decision, Undecided> {
    let state = view.shard(KeyId::shard())?;
    if state.key(key.id).is_some() {
        // The id exists already. The caller generates another one.
        return Err(Undecided::Stale);
    }
    let mut group = Vec::new();
    let excess = (state.keys().len() + 1).saturating_sub(keys_max);
    if excess > 0 {
        // Expired keys remain visible until their space is needed.
        let expired = state.keys.index().expired(now.wall).take(excess.max(EXPIRED_KEYS_A_GROUP));
        group.extend(expired.map(|id| Entry::KeyRevoked { id }.into()));
        if group.len() < excess {
            return Err(Refusal::KeyLimit.into());
        }
    }
    group.push(Entry::KeyCreated(Box::new(key.clone())).into());
    Ok(Decision::Write(group, Receipt::Done))
}

/// The entries that remove all scopes of a deleted bucket from the keys. A later bucket with the
/// same name may belong to another owner.
pub(crate) fn forget_bucket(view: &View<'_>, bucket: &BucketId) -> Result<Vec<Logged>, Undecided> {
    let keys = &view.shard(KeyId::shard())?.keys;
    let changed = keys.index().naming(bucket).filter_map(|id| keys.get(id)).map(|key| {
        let deleted_buckets = [&key.deleted_buckets[..], std::slice::from_ref(bucket)].concat();
        Key { scopes: key.scopes.without(bucket), deleted_buckets, ..key.clone() }
    });
    Ok(changed.map(|key| Entry::KeyCreated(Box::new(key)).into()).collect())
}

pub(crate) fn revoke(view: &View<'_>, id: KeyId) -> Result<Decision, Undecided> {
    if view.shard(KeyId::shard())?.key(id).is_none() {
        return Err(Refusal::KeyNotFound.into());
    }
    Ok(Decision::Write(vec![Entry::KeyRevoked { id }.into()], Receipt::Done))
}

impl State {
    /// All keys that were not revoked, including expired ones, ordered by id. They are in the shard
    /// [`KeyId::shard`].
    pub fn keys(&self) -> impl ExactSizeIterator<Item = &Key> {
        self.keys.all().map(Arc::as_ref)
    }

    /// The same, for work on all of them after the lock of the shard is released.
    pub fn shared_keys(&self) -> Vec<Arc<Key>> {
        self.keys.all().cloned().collect()
    }

    /// Those of [`Self::keys`] whose ids follow `after`.
    pub fn keys_after(&self, after: Option<KeyId>) -> impl Iterator<Item = &Key> {
        self.keys.after(after)
    }

    /// The key with this id.
    pub fn key(&self, id: KeyId) -> Option<&Key> {
        self.keys.get(id)
    }

    /// The newest entry that added, changed or removed a key.
    pub fn keys_touched(&self) -> Lsn {
        self.keys_lsn
    }

    pub(crate) fn apply_key_created(&mut self, key: &Key) -> Effects {
        self.keys.insert(key.clone());
        Effects::default()
    }

    pub(crate) fn apply_key_revoked(&mut self, id: KeyId) -> Effects {
        self.keys.remove(id);
        Effects::default()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;
    use crate::access::{KeyHash, Scopes, is_over};
    use crate::command::Command;
    use crate::ids::{NodeTime, WallTime};

    const NOW: Now = Now::new(NodeTime(5), WallTime(5));
    const KEYS_MAX: usize = 10;

    fn creation(key: Key) -> Command {
        Command::CreateKey { key: Box::new(key), keys_max: KEYS_MAX }
    }

    fn key(id: u64) -> Key {
        Key {
            id: KeyId(id),
            hash: KeyHash([7; 32]),
            label: "a".to_owned(),
            scopes: Scopes::parse("demo:read").unwrap(),
            deleted_buckets: Vec::new(),
            created_at: NodeTime(5),
            expires_at: None,
        }
    }

    /// Decides and applies a command, and returns the result.
    fn run(state: &mut State, command: &Command) -> Result<(), Undecided> {
        let view = [(state.shard(), &*state)];
        match command.decide(&View(&view), NOW)? {
            Decision::Write(group, _) => {
                for logged in group {
                    let decoded = Entry::decode(&logged.entry.encode()).unwrap();
                    state.apply(&decoded);
                    state.mark(&decoded, Lsn(9));
                }
                Ok(())
            }
            Decision::Repeat(_) => panic!("no command about keys is a repetition"),
        }
    }

    #[test]
    fn a_key_exists_until_it_is_revoked() {
        let mut state = State::new(KeyId::shard());
        assert_eq!(run(&mut state, &creation(key(1))), Ok(()));
        assert_eq!(state.keys().collect::<Vec<_>>(), [&key(1)]);
        assert_eq!(state.keys_touched(), Lsn(9));
        assert_eq!(run(&mut state, &Command::RevokeKey(KeyId(1))), Ok(()));
        assert_eq!(state.keys().len(), 0);
        let again = run(&mut state, &Command::RevokeKey(KeyId(1)));
        assert_eq!(again, Err(Undecided::Refuse(Refusal::KeyNotFound)));
    }

    #[test]
    fn a_key_with_an_existing_id_does_not_replace_the_old_key() {
        let mut state = State::new(KeyId::shard());
        run(&mut state, &creation(key(1))).unwrap();
        let other = Key { label: "b".to_owned(), ..key(1) };
        let outcome = run(&mut state, &creation(other));
        assert_eq!(outcome, Err(Undecided::Stale));
        assert_eq!(state.keys().next(), Some(&key(1)));
    }

    #[test]
    fn the_number_of_unexpired_keys_is_bounded() {
        let mut state = State::new(KeyId::shard());
        for id in 0..KEYS_MAX as u64 {
            state.apply(&Entry::KeyCreated(Box::new(key(id))));
        }
        let outcome = run(&mut state, &creation(key(u64::MAX)));
        assert_eq!(outcome, Err(Undecided::Refuse(Refusal::KeyLimit)));
        // An expired key makes room for a new one.
        let over = Key { expires_at: Some(NOW.wall), ..key(7) };
        state.apply(&Entry::KeyCreated(Box::new(over)));
        assert_eq!(run(&mut state, &creation(key(u64::MAX))), Ok(()));
        assert_eq!(state.keys().len(), KEYS_MAX);
        assert!(state.keys().all(|key| key.id != KeyId(7)));
        // It makes no room if the limit was lowered to the number of the others.
        state.apply(&Entry::KeyCreated(Box::new(Key { expires_at: Some(NOW.wall), ..key(7) })));
        assert_eq!(run(&mut state, &creation(key(99))), Err(Undecided::Refuse(Refusal::KeyLimit)));
    }

    #[test]
    fn a_full_table_drops_its_oldest_expired_keys_a_group_at_a_time() {
        let mut state = State::new(KeyId::shard());
        for id in 0..1_000 {
            state.keys.insert(Key { expires_at: Some(WallTime(id % 2)), ..key(id) });
        }
        run(&mut state, &Command::CreateKey { key: Box::new(key(1_000)), keys_max: 1_000 })
            .unwrap();
        assert_eq!(state.keys().len(), 1_001 - EXPIRED_KEYS_A_GROUP);
        assert!(state.key(KeyId(1)).is_some() && state.key(KeyId(2)).is_none());
        // A lower limit needs more than one such group.
        run(&mut state, &creation(key(1_001))).unwrap();
        assert_eq!(state.keys().len(), KEYS_MAX);
    }

    fn any_key() -> impl Strategy<Value = Key> {
        let scopes = r"((\*|demo2?|/?demo/(a|a\*|\*)):read ){0,3}";
        (0..10_u64, scopes, prop::option::of(0..10_u64)).prop_map(|(id, scopes, end)| Key {
            scopes: Scopes::parse(&scopes).unwrap(),
            expires_at: end.map(WallTime),
            ..key(id)
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(1),
            ..ProptestConfig::with_cases(30)
        })]

        #[test]
        fn the_index_finds_the_same_keys_as_a_scan(
            changes in prop::collection::vec((any_key(), 0..20_u64), 30),
        ) {
            let bucket = BucketId::parse("demo").unwrap();
            let mut state = State::new(KeyId::shard());
            for (created, revoked) in changes {
                state.keys.insert(created);
                state.keys.remove(KeyId(revoked));
            }
            let naming = state.keys().filter(|key| key.scopes.name(&bucket));
            prop_assert!(state.keys.index().naming(&bucket).eq(naming.map(|key| key.id)));
            let mut expired: Vec<_> =
                state.keys().filter(|key| is_over(key.expires_at, NOW.wall)).collect();
            expired.sort_by_key(|key| key.expires_at);
            prop_assert!(state.keys.index().expired(NOW.wall).eq(expired.iter().map(|key| key.id)));
        }
    }

    #[test]
    fn an_image_has_the_keys_of_the_moment_at_which_it_began() {
        let mut state = State::new(KeyId::shard());
        state.keys.insert(key(1));
        let image = state.begin_image();
        state.keys.remove(KeyId(1));
        state.keys.insert(key(2));
        assert!(State::from_image(&image.finish()).unwrap().keys().eq([&key(1)]));
    }

    #[test]
    fn a_deleted_bucket_is_removed_from_the_scopes_of_all_keys() {
        let bucket = BucketId::parse("demo").unwrap();
        let mut state = State::new(KeyId::shard());
        for (id, scopes) in [(1, "demo:read other:read"), (2, "demo:read"), (3, "*:read")] {
            let key = Key { scopes: Scopes::parse(scopes).unwrap(), ..key(id) };
            state.apply(&Entry::KeyCreated(Box::new(key)));
        }
        let entries = forget_bucket(&View(&[(state.shard(), &state)]), &bucket).unwrap();
        assert_eq!(entries.len(), 2, "a key that does not name it stays as it is");
        for logged in entries {
            state.apply(&Entry::decode(&logged.entry.encode()).unwrap());
        }
        let scopes: Vec<String> = state.keys().map(|key| key.scopes.to_string()).collect();
        assert_eq!(scopes, ["other:read", "", "*:read"]);
        let deleted: Vec<_> = state.keys().map(|key| key.deleted_buckets.first()).collect();
        assert_eq!(deleted, [Some(&bucket), Some(&bucket), None]);
    }

    #[test]
    fn a_key_is_expired_from_its_expiry_time_on() {
        let ends = Some(WallTime(5));
        assert!(!is_over(ends, WallTime(4)) && is_over(ends, WallTime(5)));
        assert!(!is_over(None, WallTime(u64::MAX)));
    }

    #[test]
    fn a_key_id_round_trips_through_its_text() {
        for id in [0, 7, u64::MAX] {
            assert_eq!(KeyId::parse(&KeyId(id).to_string()), Some(KeyId(id)));
        }
        for bad in ["", "7", "000000000000000G", "+000000000000007", "00000000000000007"] {
            assert_eq!(KeyId::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn debug_output_of_a_key_omits_its_hash() {
        assert!(!format!("{:?}", key(1)).contains("7, 7"));
    }
}
