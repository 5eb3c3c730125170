//! The sidecar's signed envelope (`wire/envelope.py`), so that a benchmark can compare nodes that both sign and verify.
//! Only the signature is checked: neither the timestamp nor the sequence number.

use anyhow::{Result, ensure};
use bytes::Bytes;
use iroh::{PublicKey, SecretKey, Signature};
use iroh_gossip::TopicId;

use crate::output::unix_us;

const CONTEXT: &[u8] = b"iroh-sidecar/gossip-envelope/1\0";
const MAGIC_AND_FLAGS: &[u8] = b"\xf5SG1\0";
const AUTHOR: std::ops::Range<usize> = 5..37;
const HEADER_BYTES: usize = 51;

/// Signs and numbers our messages in one topic.
pub struct Signer {
    key: SecretKey,
    topic: TopicId,
    session: u32,
    seq: u32,
}

impl Signer {
    pub fn new(key: SecretKey, topic: TopicId) -> Self {
        Self {
            key,
            topic,
            session: unix_us() as u32, // differs from that of an earlier join
            seq: 0,
        }
    }

    pub fn seal(&mut self, payload: &[u8]) -> Bytes {
        self.seq += 1;
        let mut envelope = [
            MAGIC_AND_FLAGS,
            self.key.public().as_bytes(),
            &(unix_us() / 1000).to_be_bytes()[2..],
            &self.session.to_be_bytes(),
            &self.seq.to_be_bytes(),
            payload,
        ]
        .concat();
        let signature = self.key.sign(&covered(self.topic, &envelope));
        envelope.extend_from_slice(&signature.to_bytes());
        envelope.into()
    }
}

/// Verifies the messages of one topic.
pub struct Verifier {
    topic: TopicId,
    /// Parsing a key decompresses a curve point, which `verify` does again.
    last_author: Option<PublicKey>,
}

impl Verifier {
    pub fn new(topic: TopicId) -> Self {
        Self {
            topic,
            last_author: None,
        }
    }

    /// Return the payload of an envelope with a valid signature.
    pub fn open<'a>(&mut self, content: &'a [u8]) -> Result<&'a [u8]> {
        ensure!(
            content.len() >= HEADER_BYTES + Signature::LENGTH
                && content.starts_with(MAGIC_AND_FLAGS),
            "not an envelope"
        );
        let (signed, signature) = content.split_at(content.len() - Signature::LENGTH);
        let author = match self.last_author {
            Some(key) if key.as_bytes() == &signed[AUTHOR] => key,
            _ => PublicKey::from_bytes(signed[AUTHOR].try_into()?)?,
        };
        self.last_author = Some(author);
        author.verify(
            &covered(self.topic, signed),
            &Signature::from_bytes(signature.try_into()?),
        )?;
        Ok(&signed[HEADER_BYTES..])
    }
}

fn covered(topic: TopicId, signed: &[u8]) -> Vec<u8> {
    [CONTEXT, topic.as_bytes(), signed].concat()
}
