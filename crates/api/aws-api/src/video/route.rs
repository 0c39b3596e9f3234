//! Reads the operation from the method and the path of a request. Pure.

use ::http::Method;
use ::http::request::Parts;

use super::SERVICE;
use crate::http::query::signed_service;
use crate::other_services::OtherService;

/// The folder of the files of players.
pub(super) const HLS_FOLDER: &str = "/hls/v1/";
/// The paths of the service's other operations contain one of these.
const UNSUPPORTED: [&str; 13] = [
    "/getImages",
    "/getDASH",
    "Signaling",
    "Edge",
    "Notification",
    "ImageGeneration",
    "Storage",
    "MappedResource",
    "/TagResource",
    "/UntagResource",
    "/ListTagsForResource",
    "/v1/get-ice-server-config",
    "/v1/send-alexa-offer-to-master",
];

/// The operations that a node has, under their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VideoOperation {
    CreateStream,
    DescribeStream,
    ListStreams,
    UpdateStream,
    UpdateDataRetention,
    DeleteStream,
    TagStream,
    UntagStream,
    ListTagsForStream,
    GetDataEndpoint,
    PutMedia,
    GetMedia,
    GetMediaForFragmentList,
    ListFragments,
    GetClip,
    GetHLSStreamingSessionURL,
}

use VideoOperation::*;

impl VideoOperation {
    const ALL: [VideoOperation; 16] = [
        CreateStream,
        DescribeStream,
        ListStreams,
        UpdateStream,
        UpdateDataRetention,
        DeleteStream,
        TagStream,
        UntagStream,
        ListTagsForStream,
        GetDataEndpoint,
        PutMedia,
        GetMedia,
        GetMediaForFragmentList,
        ListFragments,
        GetClip,
        GetHLSStreamingSessionURL,
    ];

    /// Whether it changes the cluster.
    pub(super) fn is_change(self) -> bool {
        matches!(self, CreateStream | UpdateStream | UpdateDataRetention | DeleteStream | TagStream | UntagStream)
    }
}

/// What a player of HLS fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PlayerFile {
    Master,
    Playlist,
    Init,
    Segment,
}

impl PlayerFile {
    const ALL: [PlayerFile; 4] = [PlayerFile::Master, PlayerFile::Playlist, PlayerFile::Init, PlayerFile::Segment];

    pub(super) fn name(self) -> &'static str {
        match self {
            PlayerFile::Master => "getHLSMasterPlaylist.m3u8",
            PlayerFile::Playlist => "getHLSMediaPlaylist.m3u8",
            PlayerFile::Init => "getMP4InitFragment.mp4",
            PlayerFile::Segment => "getMP4MediaFragment.mp4",
        }
    }

    fn of(parts: &Parts) -> Option<PlayerFile> {
        let name = parts.uri.path().strip_prefix(HLS_FOLDER)?;
        PlayerFile::ALL.into_iter().find(|file| file.name() == name)
    }
}

/// Whether the path is that of a file for players.
pub(crate) fn is_of_player(parts: &Parts) -> bool {
    PlayerFile::of(parts).is_some()
}

/// What a request to the service asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    Operation(VideoOperation),
    Player(PlayerFile),
    Unsupported(String),
}

impl Route {
    /// `None` for a request to another service.
    pub(crate) fn of(parts: &Parts) -> Option<Route> {
        if parts.headers.contains_key("x-amz-target") || OtherService::of(parts).is_some() {
            return None;
        }
        if parts.method == Method::GET || parts.method == Method::HEAD {
            return PlayerFile::of(parts).map(Route::Player);
        }
        let path = parts.uri.path();
        // Longer paths are Lambda's, and have names that users choose.
        let file = path.strip_prefix("/v1/").or(path.strip_prefix('/'));
        let name = operation_name(
            file.filter(|file| parts.method == Method::POST && !file.is_empty() && !file.contains('/'))?,
        );
        let known = VideoOperation::ALL.into_iter().map(Route::Operation).find(|known| known.name() == name);
        let is_of_service = known.is_some()
            || UNSUPPORTED.iter().any(|part| path.contains(part))
            || signed_service(parts).as_deref() == Some(SERVICE);
        let known = known.filter(|_| path[1..].eq_ignore_ascii_case(&name));
        is_of_service.then(|| known.unwrap_or(Route::Unsupported(name)))
    }

    pub(super) fn name(&self) -> String {
        match self {
            Route::Operation(operation) => format!("{operation:?}"),
            Route::Player(file) => operation_name(file.name().split('.').next().unwrap_or_default()),
            Route::Unsupported(name) => name.clone(),
        }
    }
}

/// `GetImages` for `getImages` and `get-images`.
fn operation_name(file: &str) -> String {
    let letters = file.split('-').flat_map(str::char_indices);
    letters.map(|(at, letter)| if at == 0 { letter.to_ascii_uppercase() } else { letter }).collect()
}

/// The names of all that is served.
pub(super) fn names() -> impl Iterator<Item = String> {
    let operations = VideoOperation::ALL.into_iter().map(Route::Operation);
    operations.chain(PlayerFile::ALL.map(Route::Player)).map(|route| route.name())
}
