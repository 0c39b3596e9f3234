//! What makes a stream a video stream, and the rules that follow for its other settings.
//!
//! Holds: a stream is a video stream from its creation on, or never. It has one open shard, so its fragments have one order.

use serde::{Deserialize, Serialize};
use thalweg_types::limits::{RECORD_BYTES_DEFAULT_MAX, RETENTION_HOURS_MIN};

use crate::{Refusal, ShardLimits, Stream, StreamMode, StreamSettings};

/// Most characters of a device name or a media type, as in Kinesis.
pub(crate) const VIDEO_TEXT_CHARS_MAX: usize = 128;

/// The settings that only a video stream has.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VideoSettings {
    /// The name of the camera; may be empty.
    pub device_name: String,
    /// Such as `video/h264`; may be empty. It is only reported.
    pub media_type: String,
    /// 1 for a new stream, whatever is given. It rises with each change of the device name, the media type or the retention.
    pub version: u64,
    /// The retention that was asked for, if that is below the 24 hours that the stream has. It is only reported.
    pub retention_hours: Option<u32>,
}

/// A requested change of a video stream. Absent fields stay as they are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct VideoPatch {
    /// The change is refused if the stream has another version.
    pub expected_version: Option<u64>,
    /// The new name of the camera.
    pub device_name: Option<String>,
    /// The new media type.
    pub media_type: Option<String>,
    /// The new retention, from 0 on. The stream keeps its video for at least 24 hours.
    pub retention_hours: Option<u32>,
}

impl VideoSettings {
    /// These settings for a new stream that keeps its records for so long.
    pub(crate) fn at_creation(&self, kept_hours: u32) -> VideoSettings {
        let is_raised = |asked: &u32| *asked < kept_hours && kept_hours == RETENTION_HOURS_MIN;
        VideoSettings { version: 1, retention_hours: self.retention_hours.filter(is_raised), ..self.clone() }
    }
}

impl VideoPatch {
    /// How long the stream keeps its records after the change, if the change names a retention.
    pub(crate) fn kept_hours(&self) -> Option<u32> {
        self.retention_hours.map(|asked| asked.max(RETENTION_HOURS_MIN))
    }

    /// The video settings of a stream after the change. Their texts are not checked yet.
    pub(crate) fn applied_to(&self, stream: &Stream) -> Result<VideoSettings, Refusal> {
        let current =
            stream.settings.video.as_ref().ok_or_else(|| Refusal::NotVideo { stream: stream.name.clone() })?;
        if let Some(seen) = self.expected_version.filter(|seen| *seen != current.version) {
            return Err(Refusal::VideoVersion { seen, version: current.version });
        }
        let asked_hours = self.retention_hours.unwrap_or(stream.asked_retention_hours());
        let next = VideoSettings {
            device_name: self.device_name.as_ref().unwrap_or(&current.device_name).clone(),
            media_type: self.media_type.as_ref().unwrap_or(&current.media_type).clone(),
            version: current.version,
            retention_hours: (asked_hours < RETENTION_HOURS_MIN).then_some(asked_hours),
        };
        let is_changed = next != *current || asked_hours != stream.asked_retention_hours();
        Ok(VideoSettings { version: current.version.saturating_add(is_changed.into()), ..next })
    }
}

impl Stream {
    /// The retention as it was asked for. Only that of a video stream can be below the one in force.
    pub fn asked_retention_hours(&self) -> u32 {
        self.settings.video.as_ref().and_then(|video| video.retention_hours).unwrap_or(self.retention_hours)
    }
}

impl StreamSettings {
    /// For a video stream, checks its texts, and that no other setting would stop a camera or a player.
    pub(crate) fn check_video(&self, open_shards: u32, record_bytes_max: u32) -> Result<(), Refusal> {
        let Some(video) = &self.video else { return Ok(()) };
        let is_bad = |text: &str| text.chars().count() > VIDEO_TEXT_CHARS_MAX || text.contains(char::is_control);
        if is_bad(&video.device_name) || is_bad(&video.media_type) {
            Err(Refusal::VideoText)
        } else if open_shards != 1 || self.mode != StreamMode::Provisioned {
            Err(Refusal::VideoShards)
        } else if self.limits.shard_limits() != ShardLimits::NONE {
            Err(Refusal::VideoLimits)
        } else if (record_bytes_max as usize) < RECORD_BYTES_DEFAULT_MAX {
            Err(Refusal::VideoRecordBytes)
        } else {
            Ok(())
        }
    }
}
