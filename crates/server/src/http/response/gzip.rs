//! Writes gzip (RFC 1952) from three kinds of deflate blocks (RFC 1951): compressed ones, stored
//! ones, and [`Blocks`] that were compressed once for many responses.

use std::io;
use std::sync::Arc;

use bytes::{BufMut as _, Bytes};
use flate2::{Compress, Compression, Crc, FlushCompress};

use super::PIECE_BYTES_MAX;
use super::rounds::STEP_BYTES;
use super::spare_encoders::{Borrowed, Reusable, SpareEncoders};

/// Bytes stored at a time without a permit. The copy is too small to count as response memory.
pub(crate) const SMALL_STEP_BYTES: usize = 16 * 1024;

/// The level for one response. It takes a third to two thirds of the time of level 4, for up to a
/// seventh more bytes. Level 1 would send up to half as much again.
const RESPONSE_LEVEL: u32 = 2;

/// The level of [`Blocks`]. It has most of gzip's compression for a third of the cost of its best.
const CACHED_LEVEL: u32 = 4;

/// Deflate, without a name, a time or an operating system.
const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 255];

/// An empty stored block, which zlib calls a sync flush.
const EMPTY_BLOCK: [u8; 5] = [0, 0, 0, 0xff, 0xff];

/// An empty stored block that is marked as the last one.
const LAST_BLOCK: [u8; 5] = [1, 0, 0, 0xff, 0xff];

/// The room for output that each call of the encoder gets, in bytes.
const OUTPUT_ROOM_BYTES: usize = 8 * 1024;

/// The sample by which [`looks_random`] judges a step: this many runs of this many bytes.
const SAMPLE_RUNS: usize = 8;
const SAMPLE_RUN_BYTES: usize = 128;

/// Two random bytes are equal once in 256 times. Bytes that are equal less than once in this many
/// times would shrink by less than 5 %.
const RANDOM_MATCH_ODDS: usize = 200;

pub(super) type GzipEncoders = Arc<SpareEncoders<Compress>>;

impl Reusable for Compress {
    fn create() -> io::Result<Self> {
        Ok(Self::new(Compression::new(RESPONSE_LEVEL), false))
    }

    fn restart(&mut self) -> io::Result<()> {
        self.reset();
        Ok(())
    }
}

/// Writes one gzip member to memory.
#[derive(Default)]
pub(crate) struct GzipWriter {
    output: Vec<u8>,
    crc: Crc,
    /// Takes about 300 KB, so the writer has it only from compressed input until the next flush.
    encoder: Option<Box<Borrowed<Compress>>>,
}

/// Whole deflate blocks that refer to no earlier data, so that they fit anywhere in a member.
pub(crate) struct Blocks {
    pub(crate) pieces: Vec<Bytes>,
    /// The checksum and the length of the uncompressed data.
    pub(crate) crc: Crc,
}

impl GzipWriter {
    /// Begins a member.
    pub(crate) fn new() -> Self {
        Self { output: HEADER.to_vec(), ..Self::default() }
    }

    /// Compresses a step of input.
    pub(super) fn compress(&mut self, input: &[u8], encoders: &GzipEncoders) -> io::Result<()> {
        self.compress_with(input, || encoders.take())
    }

    fn compress_with(
        &mut self,
        input: &[u8],
        encoder: impl FnOnce() -> io::Result<Borrowed<Compress>>,
    ) -> io::Result<()> {
        if self.encoder.is_none() {
            self.encoder = Some(Box::new(encoder()?));
        }
        self.crc.update(input);
        self.deflate(input, FlushCompress::None)
    }

    /// Adds `input` as it is, which needs no encoder.
    pub(crate) fn store(&mut self, input: &[u8]) -> io::Result<()> {
        self.release_encoder()?;
        self.crc.update(input);
        for block in input.chunks(u16::MAX.into()) {
            let len = u16::try_from(block.len()).unwrap_or(u16::MAX);
            // With room for the header of the block, and for a flush.
            self.output.reserve_exact(block.len() + 2 * EMPTY_BLOCK.len());
            self.output.put_u8(0);
            self.output.put_u16_le(len);
            self.output.put_u16_le(!len);
            self.output.extend_from_slice(block);
        }
        Ok(())
    }

    /// Accounts for `blocks`, which the caller sends after the output so far. Returns that output.
    pub(crate) fn take_before(&mut self, blocks: &Blocks) -> io::Result<Bytes> {
        self.release_encoder()?;
        self.crc.combine(&blocks.crc);
        Ok(self.take())
    }

    /// Lets a client decode all input so far. Go's decoder waits for an empty block even after a
    /// stored one.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        if self.encoder.is_some() {
            return self.release_encoder();
        }
        self.output.extend_from_slice(&EMPTY_BLOCK);
        Ok(())
    }

    /// Ends the current block with a sync flush, and gives the encoder back. After other blocks,
    /// its references to earlier data would be wrong. A flush also makes it hash the bytes behind
    /// its input, which are those of an earlier response, and later output would depend on them.
    fn release_encoder(&mut self) -> io::Result<()> {
        self.deflate(&[], FlushCompress::Sync)?;
        if let Some(borrowed) = self.encoder.take() {
            borrowed.give_back();
        }
        Ok(())
    }

    /// Ends the member.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.release_encoder()?;
        self.output.extend_from_slice(&LAST_BLOCK);
        self.output.put_u32_le(self.crc.sum());
        self.output.put_u32_le(self.crc.amount());
        Ok(())
    }

    /// The length of the output that was not taken yet.
    pub(crate) fn output_len(&self) -> usize {
        self.output.len()
    }

    /// The output that was not taken yet, in a buffer of its own length.
    pub(crate) fn take(&mut self) -> Bytes {
        std::mem::take(&mut self.output).into_boxed_slice().into()
    }

    fn deflate(&mut self, mut input: &[u8], flush: FlushCompress) -> io::Result<()> {
        let Some(Borrowed { encoder, .. }) = self.encoder.as_deref_mut() else { return Ok(()) };
        loop {
            self.output.reserve(OUTPUT_ROOM_BYTES);
            let before = encoder.total_in();
            encoder.compress_vec(input, &mut self.output, flush)?;
            let consumed = usize::try_from(encoder.total_in() - before).unwrap_or(input.len());
            input = &input[consumed..];
            // Room that is left shows that the encoder holds no finished output back.
            if input.is_empty() && self.output.len() < self.output.capacity() {
                return Ok(());
            }
        }
    }
}

impl Blocks {
    /// Compresses `input`, which takes about 8 ms for each MB. `None` if the blocks would have
    /// more than `bytes_max` bytes.
    pub(crate) fn compress(input: &[Bytes], bytes_max: u64) -> io::Result<Option<Self>> {
        let level = Compression::new(CACHED_LEVEL);
        let new_encoder = || Ok(Borrowed::single_use(Compress::new(level, false)));
        let mut writer = GzipWriter::default();
        let mut pieces = Vec::new();
        for step in input.iter().flat_map(|piece| piece.chunks(STEP_BYTES)) {
            if looks_random(step) {
                writer.store(step)?;
            } else {
                writer.compress_with(step, new_encoder)?;
            }
            if writer.output_len() >= PIECE_BYTES_MAX {
                pieces.push(writer.take());
            }
        }
        writer.release_encoder()?;
        pieces.push(writer.take());
        let blocks = Self { pieces, crc: writer.crc };
        Ok((blocks.len() <= bytes_max).then_some(blocks))
    }

    /// The compressed length in bytes.
    pub(crate) fn len(&self) -> u64 {
        self.pieces.iter().map(|piece| piece.len() as u64).sum()
    }
}

/// Whether the byte values of `input` are spread as evenly as in encrypted or compressed data.
pub(super) fn looks_random(input: &[u8]) -> bool {
    let sample_len = SAMPLE_RUNS * SAMPLE_RUN_BYTES;
    if input.len() < sample_len {
        return false;
    }
    let mut counts = [0_usize; 256];
    let mut equal_pairs = 0;
    for run in input.chunks_exact(input.len() / SAMPLE_RUNS) {
        for byte in &run[..SAMPLE_RUN_BYTES] {
            equal_pairs += counts[usize::from(*byte)];
            counts[usize::from(*byte)] += 1;
        }
    }
    equal_pairs * RANDOM_MATCH_ODDS < sample_len * (sample_len - 1) / 2
}

#[cfg(test)]
mod tests {
    use std::io::{Read as _, Write as _};

    use base64::Engine as _;
    use headwater_testkit::Rng;

    use super::*;

    /// Random bytes with only the bits of `mask`. The fewer bits, the more they shrink.
    fn data(rng: &mut Rng, len: usize, mask: u8) -> Vec<u8> {
        rng.bytes(len).into_iter().map(|byte| byte & mask).collect()
    }

    #[test]
    fn any_sequence_of_blocks_decodes_to_its_input() {
        let encoders = SpareEncoders::new(&crate::common::limits::permits(1));
        for seed in 0..40 {
            let mut rng = Rng::new(seed);
            let mut writer = GzipWriter::new();
            let mut member = Vec::new();
            let mut expected = Vec::new();
            for _ in 0..8 {
                let len = [0, 1, 1500, STEP_BYTES, 70_000][usize::try_from(rng.below(5)).unwrap()];
                let mask = [0x01, 0x7f, 0xff][usize::try_from(rng.below(3)).unwrap()];
                let input = data(&mut rng, len, mask);
                expected.extend_from_slice(&input);
                match rng.below(5) {
                    0 => writer.store(&input).unwrap(),
                    1 => {
                        let blocks = Blocks::compress(&[input.into()], u64::MAX).unwrap().unwrap();
                        member.extend(writer.take_before(&blocks).unwrap());
                        member.extend(blocks.pieces.concat());
                    }
                    2 => {
                        writer.compress(&input, &encoders).unwrap();
                        writer.flush().unwrap();
                        member.extend(writer.take());
                        assert!(member.ends_with(&EMPTY_BLOCK[1..]), "seed {seed}");
                        let mut decoder = flate2::write::GzDecoder::new(Vec::new());
                        decoder.write_all(&member).unwrap();
                        decoder.flush().unwrap();
                        assert!(*decoder.get_ref() == expected, "seed {seed}");
                    }
                    _ => writer.compress(&input, &encoders).unwrap(),
                }
            }
            writer.finish().unwrap();
            member.extend(writer.take());
            let mut decoded = Vec::new();
            flate2::read::GzDecoder::new(&*member).read_to_end(&mut decoded).unwrap();
            assert!(decoded == expected, "seed {seed}");
        }
    }

    #[test]
    fn only_data_that_does_not_shrink_is_stored() {
        for seed in 0..100 {
            let noise = Rng::new(seed).bytes(STEP_BYTES);
            let base64 = base64::engine::general_purpose::STANDARD.encode(&noise).into_bytes();
            let text_after_noise = [&noise[..4096], &base64[..]].concat();
            for (input, shrinks) in [(noise, false), (base64, true), (text_after_noise, true)] {
                assert_eq!(looks_random(&input), !shrinks, "seed {seed}");
            }
        }
        let noise = Bytes::from(Rng::new(1).bytes(STEP_BYTES));
        let blocks = Blocks::compress(std::slice::from_ref(&noise), u64::MAX).unwrap().unwrap();
        assert!(blocks.pieces.concat()[EMPTY_BLOCK.len()..] == noise);
    }
}
