//! The signature by which a member vouches for its state, so that those who pass it on cannot change it.

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair, UnparsedPublicKey};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// The addresses of one member.
pub(super) const IPS_MAX: usize = 8;
/// A [`Proof`] as JSON.
pub(super) const PROOF_BYTES_MAX: usize = 700;

/// The beginning of the hash of a member's public key. It is new at each start, so counters need not survive a restart.
pub(super) type MemberId = u64;

/// The key pair of this process.
pub(super) struct Identity(Ed25519KeyPair);

/// The fields of an entry that only its member sets.
#[derive(Clone, Copy, Serialize)]
pub(super) struct Claim {
    pub(super) heartbeat: u64,
    pub(super) version: u64,
    pub(super) ttl_ms: u32,
    /// `None` once it has said goodbye.
    pub(super) port: Option<u16>,
}

/// A member's signature over a [`Claim`], its records and its addresses.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Proof {
    pub(super) key: Hex<32>,
    pub(super) records: Digest,
    pub(super) ips: Vec<IpAddr>,
    signature: Hex<64>,
}

pub(super) type Digest = Hex<32>;

impl Identity {
    pub(super) fn new(seed: &[u8; 32]) -> Self {
        Self(Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are a seed"))
    }

    pub(super) fn id(&self) -> MemberId {
        id_of(self.0.public_key().as_ref())
    }

    pub(super) fn sign(&self, claim: Claim, records: Digest, ips: Vec<IpAddr>) -> Proof {
        let signature = Hex::of(self.0.sign(&signed(claim, &records, &ips)).as_ref());
        Proof { key: Hex::of(self.0.public_key().as_ref()), records, ips, signature }
    }
}

impl Proof {
    pub(super) fn is_valid(&self, id: MemberId, claim: Claim) -> bool {
        let (key, signed) = (UnparsedPublicKey::new(&ED25519, &self.key.0), signed(claim, &self.records, &self.ips));
        id_of(&self.key.0) == id && key.verify(&signed, &self.signature.0).is_ok()
    }
}

/// The SHA-256 of the records as JSON.
pub(super) fn digest_of(records: &[crate::Record]) -> Digest {
    Hex::of(digest(&SHA256, &json(&records)).as_ref())
}

fn signed(claim: Claim, records: &Digest, ips: &[IpAddr]) -> Vec<u8> {
    json(&("roo-gossip member", claim, records, ips))
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("strings and numbers always serialize")
}

fn id_of(key: &[u8]) -> MemberId {
    MemberId::from_be_bytes(Hex::of(&digest(&SHA256, key).as_ref()[..8]).0)
}

/// Bytes that are sent as text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hex<const N: usize>([u8; N]);

impl<const N: usize> Hex<N> {
    fn of(bytes: &[u8]) -> Self {
        Self(bytes.try_into().expect("the algorithm fixes the length"))
    }
}

impl<const N: usize> Serialize for Hex<N> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(self.0))
    }
}

impl<'de, const N: usize> Deserialize<'de> for Hex<N> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut bytes = [0; N];
        hex::decode_to_slice(String::deserialize(deserializer)?, &mut bytes)
            .map_err(|_| de::Error::custom(format_args!("expected {N} bytes in hexadecimal")))?;
        Ok(Self(bytes))
    }
}
