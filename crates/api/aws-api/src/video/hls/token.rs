//! The tokens in the URLs of players. Pure.
//!
//! Holds: a token opens one thing of one incarnation of a stream, and only a playlist hands out the tokens of its segments.
//! Nodes of two versions read each other's tokens, so a new field needs a default. No error repeats a token.

use serde::{Deserialize, Serialize};
use thalweg_access::{Auth, expired, key_of_signer};
use thalweg_aws_protocol::ErrorKind;
use thalweg_aws_protocol::token::TokenKey;
use thalweg_catalog::Catalog;
use thalweg_proto::credentials::{is_derived, secret_fingerprint};
use thalweg_types::{SequenceNumber, StreamId, UnixMillis};

use crate::video::Exception;
use crate::video::input::{PlaybackMode, TimeRange};
use crate::video::route::PlayerFile;

pub(super) const PARAMETER: &str = "SessionToken";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::video) struct Token(pub(super) Viewer, pub(super) Granted);

/// What all tokens of a session share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Viewer {
    pub(super) stream: StreamId,
    /// Its id, and when it was created, because another key may get the same id.
    key: Option<(String, Option<UnixMillis>)>,
    expires: UnixMillis,
    /// Identifies the key's secret, so that replacing a leaked secret also ends the URLs that were made with it.
    #[serde(default, rename = "f", skip_serializing_if = "Option::is_none")]
    fingerprint: Option<String>,
    /// The tracks of the whole session. `None` below feature level 5.
    #[serde(default)]
    pub(super) tracks: Option<Tracks>,
}

/// The tracks that a player receives, whichever were recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Tracks {
    One,
    /// The sample rate and the channels of the audio.
    WithAudio(u32, u16),
}

/// What a token opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Granted {
    /// Both playlists.
    Session(Session),
    /// A fragment, and the hash of its configuration.
    Init(SequenceNumber, u64),
    /// A fragment, its sequence, and its start in ticks.
    Segment(SequenceNumber, u32, u64),
    /// The same, and which of how many parts of the fragment.
    Part(SequenceNumber, u32, u64, u16, u16),
}

/// All that a playlist follows from, besides the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Session {
    pub(super) mode: PlaybackMode,
    pub(super) first: SequenceNumber,
    pub(super) range: TimeRange,
    /// How many a playlist has: exactly on demand, and otherwise at most.
    pub(super) segments: u32,
    pub(super) has_dates: bool,
    pub(super) began: UnixMillis,
    /// The target duration of a playlist that grows. `None` on demand, and below feature level 5.
    #[serde(default)]
    pub(super) target_secs: Option<u32>,
}

pub(super) fn refused(why: &str) -> Exception {
    Exception::new(
        ErrorKind::AccessDenied,
        format!("The session token {why}: call GetHLSStreamingSessionURL for a new URL."),
    )
}

impl Token {
    pub(super) fn open(key: &TokenKey, text: &str, now: UnixMillis) -> Result<Token, Exception> {
        let token = key.open_playback(text).ok().and_then(|fields| ciborium::from_reader(&fields[..]).ok());
        let token: Token = token.ok_or_else(|| refused("was not issued by this cluster"))?;
        if now < token.0.expires { Ok(token) } else { Err(refused("has expired")) }
    }

    pub(in crate::video) fn access_key(self) -> Option<String> {
        self.0.key.map(|(id, _)| id)
    }
}

fn created(catalog: &Catalog, key: &str) -> Option<UnixMillis> {
    catalog.access_key(key_of_signer(key)).map(|key| key.created_at)
}

fn fingerprint(catalog: &Catalog, key: &str) -> Option<String> {
    catalog.access_key(key_of_signer(key)).map(|key| secret_fingerprint(&key.id, key.secret.reveal()))
}

impl Viewer {
    pub(super) fn new(catalog: &Catalog, stream: StreamId, key: Option<&str>, expires: UnixMillis) -> Viewer {
        let fingerprint = key.and_then(|id| fingerprint(catalog, id));
        Viewer { stream, key: key.map(|id| (id.to_owned(), created(catalog, id))), expires, fingerprint, tracks: None }
    }

    /// The relative URL of a file.
    pub(super) fn link(&self, key: &TokenKey, file: PlayerFile, granted: Granted) -> String {
        let mut fields = Vec::new();
        ciborium::into_writer(&Token(self.clone(), granted), &mut fields).expect("memory takes everything");
        format!("{}?{PARAMETER}={}", file.name(), key.seal_playback(&fields))
    }

    /// Refuses a session that its caller could not ask for any more.
    pub(super) fn check_key(&self, catalog: &Catalog, auth: Auth, now: UnixMillis) -> Result<(), Exception> {
        match &self.key {
            None if auth == Auth::Required => Err(refused("was created without an access key")),
            None => Ok(()),
            Some((id, _)) if is_derived(id) => Ok(()),
            Some((id, then)) if then.is_none() || *then != created(catalog, id) => {
                Err(refused("was created with an access key that has been deleted"))
            }
            Some((id, _)) if expired(catalog, id, now).is_some() => {
                Err(refused("was created with credentials that have expired"))
            }
            Some((id, _)) if self.fingerprint.is_some() && self.fingerprint != fingerprint(catalog, id) => {
                Err(refused("was created with a secret that has been replaced"))
            }
            Some(_) => Ok(()),
        }
    }
}
