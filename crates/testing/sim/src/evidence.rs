//! Reads the stored data that a command needs before it is submitted, like the server.

use headwater_core::command::{Command, Evidence, Target};
use headwater_core::ids::{Offset, Record, StreamName};
use headwater_core::stream::fork::{Anchor, Cut, Fork, ForkEvidence};
use headwater_core::stream::read::StreamMetadata;
use headwater_engine::Engine;
use headwater_format::manifest::Features;
use headwater_storage::Error;

/// The stream whose data the command needs, if there is one.
pub(crate) fn source(command: &Command) -> Option<StreamName> {
    match command {
        Command::Publish(publish) => Some(publish.name.clone()),
        Command::Retain(retain) => Some(retain.name.clone()),
        Command::Redact(redact) => Some(redact.name.clone()),
        Command::Create(create) => {
            let fork = create.fork.as_ref().filter(|fork| matches!(fork.anchor, Anchor::At(_)));
            fork.map(|fork| fork.source.clone())
        }
        _ => None,
    }
}

/// Adds the evidence to a command, or prepares a redaction. `metadata` is that of its [`source`].
pub(crate) fn gather(
    engine: &Engine,
    metadata: &StreamMetadata,
    command: &mut Command,
) -> Result<(), Error> {
    match command {
        Command::Publish(publish) => publish.evidence = evidence(engine, metadata, publish.target)?,
        Command::Retain(retain) => retain.evidence = evidence(engine, metadata, retain.target)?,
        Command::Create(create) => {
            if let Some(fork) = &mut create.fork {
                fork.evidence = fork_evidence(engine, metadata, fork)?;
            }
        }
        Command::Redact(redact) => {
            let ranges = redact.ranges.ranges();
            let refusal = engine.check_redaction(metadata, ranges, &[], &mut |_| Ok(()))?.err();
            assert_eq!(refusal, None, "the workload chooses valid ranges");
            engine.store().allow(Features::REDACTIONS)?;
        }
        _ => {}
    }
    Ok(())
}

/// The stored position of a target; `None` if no data need to be read.
fn evidence(
    engine: &Engine,
    metadata: &StreamMetadata,
    target: Target,
) -> Result<Option<Evidence>, Error> {
    let found = |offset, record| Evidence { stream: metadata.id, offset, record };
    Ok(match target {
        Target::Offset(offset) if offset >= metadata.retained && offset <= metadata.tail => {
            Some(found(offset, engine.log.record_at(metadata, offset)?))
        }
        Target::Record(record)
            if metadata.is_json() && record >= metadata.first.0 && record <= metadata.next.0 =>
        {
            let record = Record(record);
            Some(found(engine.log.start_of(metadata, record)?, Some(record)))
        }
        _ => None,
    })
}

fn fork_evidence(
    engine: &Engine,
    metadata: &StreamMetadata,
    fork: &Fork,
) -> Result<Option<ForkEvidence>, Error> {
    let Anchor::At(offset) = fork.anchor else { return Ok(None) };
    let Some(anchor) = evidence(engine, metadata, Target::Offset(offset))? else { return Ok(None) };
    let Some(record) = anchor.record.filter(|_| fork.sub_offset > 0 && offset < metadata.tail)
    else {
        return Ok(Some(ForkEvidence { anchor, revision: metadata.revision, cut: None }));
    };
    let sub = fork.sub_offset;
    let cut = if metadata.is_json() {
        let record = Record(record.0 + sub);
        if record > metadata.next {
            Cut::TooFar
        } else {
            Cut::Boundary(engine.log.start_of(metadata, record)?, record)
        }
    } else {
        let next = Record(record.0 + 1);
        let end = engine.log.start_of(metadata, next)?;
        match end.since(offset) {
            len if sub == len => Cut::Boundary(end, next),
            len if sub > len => Cut::TooFar,
            _ => Cut::Piece(first_bytes(engine, metadata, (offset, end), sub)?),
        }
    };
    Ok(Some(ForkEvidence { anchor, revision: metadata.revision, cut: Some(cut) }))
}

fn first_bytes(
    engine: &Engine,
    metadata: &StreamMetadata,
    (from, to): (Offset, Offset),
    len: u64,
) -> Result<bytes::Bytes, Error> {
    let mut bytes = Vec::new();
    let mut reader = engine.log.range(metadata, from, to);
    while let Some(chunk) = reader.next()? {
        bytes.extend_from_slice(&chunk.bytes);
    }
    bytes.truncate(usize::try_from(len).expect("messages here are small"));
    Ok(bytes.into())
}
