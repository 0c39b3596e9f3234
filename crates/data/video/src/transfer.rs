//! Sends fragments to a client that may stop reading.
//!
//! A connection that cannot write polls no body, and keeps the bytes that it has. So a task of its own holds each fragment,
//! and gives the connection small copies.
//!
//! Holds: a transfer that stalls drops its source and its fragment. A body that is not complete ends with an error.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt, TryStreamExt};
use thalweg_memory::Share;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::VideoError;

const PIECE_BYTES: usize = 64 * 1024;
/// How long the connection may take no piece.
const STALL_MAX: Duration = Duration::from_secs(30);
/// How long a fragment may hold memory for which another reader waits. It is shorter than that reader's patience.
const CONTENDED_HOLD_MAX: Duration = Duration::from_secs(8);
const CONTENDED_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Fragments, each of which is read when the one before it has been sent.
pub type Source = BoxStream<'static, Result<Bytes, VideoError>>;

/// The pieces of a body. `memory` is the share against which the bytes of the source count.
pub fn start(source: Source, memory: Share) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let (sender, receiver) = mpsc::channel(1);
    let task = tokio::spawn(send_all(source, sender, memory));
    stream::try_unfold((receiver, task), |(mut receiver, task)| async move {
        match receiver.recv().await {
            Some(piece) => Ok(Some((piece, (receiver, task)))),
            None => task.await?.map(|()| None),
        }
    })
    .fuse()
}

async fn send_all(mut source: Source, sender: mpsc::Sender<Bytes>, memory: Share) -> io::Result<()> {
    while let Some(fragment) = source.try_next().await.map_err(io::Error::other)? {
        send(&[&fragment[..]], &sender, &memory).await?;
    }
    Ok(())
}

/// Sends the parts of one fragment; a short part is one piece. It fails with `BrokenPipe` if the client is gone, and with
/// `TimedOut` if it is too slow. After an error or a cancelled call, some of the pieces may have been sent.
pub async fn send(parts: &[&[u8]], sender: &mpsc::Sender<Bytes>, memory: &Share) -> io::Result<()> {
    let contended = async {
        sleep(CONTENDED_HOLD_MAX).await;
        memory.wanted().await;
        // A tenant that floods the share must not end the transfers of tenants that hold little.
        while !memory.has_fair_share() {
            sleep(CONTENDED_CHECK_INTERVAL).await;
            memory.wanted().await;
        }
        memory.note_held_back();
    };
    tokio::select! {
        biased;
        sent = send_pieces(parts, sender) => sent,
        () = contended => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn send_pieces(parts: &[&[u8]], sender: &mpsc::Sender<Bytes>) -> io::Result<()> {
    for part in parts {
        for piece in part.chunks(PIECE_BYTES) {
            let free = timeout(STALL_MAX, sender.reserve()).await?.map_err(|_| io::ErrorKind::BrokenPipe)?;
            free.send(Bytes::copy_from_slice(piece));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;

    const FRAGMENT_BYTES: usize = 3 * PIECE_BYTES + 1;

    /// One fragment that takes all of a share until the source is dropped.
    fn source(memory: &Share) -> Source {
        let reservation = memory.try_reserve(FRAGMENT_BYTES).unwrap();
        stream::iter([7]).map(move |byte| Ok(vec![byte; reservation.bytes()].into())).boxed()
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_gets_everything() {
        let memory = Share::new(FRAGMENT_BYTES);
        let slowly = start(source(&memory), memory).then(|piece| async move {
            sleep(STALL_MAX / 2).await;
            piece
        });
        assert_eq!(slowly.try_collect::<Vec<_>>().await.unwrap().concat(), vec![7; FRAGMENT_BYTES]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_transfer_frees_its_memory_and_fails() {
        let memory = Share::new(FRAGMENT_BYTES);
        let body = start(source(&memory), memory.clone());
        sleep(STALL_MAX * 2).await;
        assert_eq!(memory.used_bytes(), 0);
        assert!(body.try_collect::<Vec<_>>().await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_transfer_ends_sooner_if_another_reader_waits() {
        let memory = Share::new(FRAGMENT_BYTES);
        let began = Instant::now();
        let body = start(source(&memory), memory.clone());
        drop(memory.reserve(1).await);
        assert_eq!(began.elapsed().as_secs(), CONTENDED_HOLD_MAX.as_secs());
        assert!(body.try_collect::<Vec<_>>().await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_client_outlasts_the_flood_of_another_tenant() {
        let memory = Share::new(100 * FRAGMENT_BYTES);
        let [modest, greedy] = ["modest", "greedy"].map(|tenant| memory.for_tenant(tenant));
        let body = start(source(&modest), modest);
        let _held = greedy.reserve(60 * FRAGMENT_BYTES).await;
        assert!(timeout(STALL_MAX / 2, greedy.reserve(60 * FRAGMENT_BYTES)).await.is_err());
        assert!(body.try_collect::<Vec<_>>().await.is_ok());
    }

    #[tokio::test]
    async fn a_failed_read_fails_the_body() {
        let source = stream::iter([Ok(Bytes::from("first")), Err(VideoError::Busy)]).boxed();
        let pieces: Vec<_> = start(source, Share::new(1)).collect().await;
        assert!(matches!(pieces[..], [Ok(_), Err(_)]));
    }
}
