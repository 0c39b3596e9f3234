//! The runtime of openraft: Tokio, with channels that take little memory while they are empty.
//!
//! A Tokio channel allocates blocks of 32 messages, and keeps them for reuse. A group has six channels with large
//! messages, so their blocks would be the largest part of an idle replica. Here a block contains only pointers.

use std::time::Duration;

use futures::{FutureExt, TryFutureExt};
use openraft::OptionalSend;
use openraft::async_runtime::{AsyncRuntime, Mpsc, MpscReceiver, MpscSender, MpscWeakSender, SendError, TryRecvError};
use openraft_rt_tokio::TokioRuntime;
use tokio::sync::mpsc;

/// [`TokioRuntime`] with [`BoxingMpsc`].
#[derive(Debug)]
pub(crate) struct Runtime(TokioRuntime);

impl AsyncRuntime for Runtime {
    type Mpsc = BoxingMpsc;

    type JoinError = <TokioRuntime as AsyncRuntime>::JoinError;
    type JoinHandle<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::JoinHandle<T>;
    type Sleep = <TokioRuntime as AsyncRuntime>::Sleep;
    type Instant = <TokioRuntime as AsyncRuntime>::Instant;
    type TimeoutError = <TokioRuntime as AsyncRuntime>::TimeoutError;
    type Timeout<R, T: Future<Output = R> + OptionalSend> = <TokioRuntime as AsyncRuntime>::Timeout<R, T>;
    type ThreadLocalRng = <TokioRuntime as AsyncRuntime>::ThreadLocalRng;
    type Watch = <TokioRuntime as AsyncRuntime>::Watch;
    type Oneshot = <TokioRuntime as AsyncRuntime>::Oneshot;
    type Mutex<T: OptionalSend + 'static> = <TokioRuntime as AsyncRuntime>::Mutex<T>;

    fn spawn<T>(future: T) -> Self::JoinHandle<T::Output>
    where
        T: Future + OptionalSend + 'static,
        T::Output: OptionalSend + 'static,
    {
        TokioRuntime::spawn(future)
    }

    fn sleep(duration: Duration) -> Self::Sleep {
        TokioRuntime::sleep(duration)
    }

    fn sleep_until(deadline: Self::Instant) -> Self::Sleep {
        TokioRuntime::sleep_until(deadline)
    }

    fn timeout<R, F: Future<Output = R> + OptionalSend>(duration: Duration, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout(duration, future)
    }

    fn timeout_at<R, F: Future<Output = R> + OptionalSend>(deadline: Self::Instant, future: F) -> Self::Timeout<R, F> {
        TokioRuntime::timeout_at(deadline, future)
    }

    fn is_panic(error: &Self::JoinError) -> bool {
        TokioRuntime::is_panic(error)
    }

    fn thread_rng() -> Self::ThreadLocalRng {
        TokioRuntime::thread_rng()
    }

    fn new(threads: usize) -> Runtime {
        Runtime(TokioRuntime::new(threads))
    }

    fn block_on<F: Future<Output = T>, T>(&mut self, future: F) -> T {
        self.0.block_on(future)
    }
}

/// Channels that box each message.
pub(crate) struct BoxingMpsc;

/// One end of such a channel.
#[derive(Clone)]
pub(crate) struct Boxing<End>(End);

impl Mpsc for BoxingMpsc {
    type Sender<T: OptionalSend> = Boxing<mpsc::Sender<Box<T>>>;
    type Receiver<T: OptionalSend> = Boxing<mpsc::Receiver<Box<T>>>;
    type WeakSender<T: OptionalSend> = Boxing<mpsc::WeakSender<Box<T>>>;

    fn channel<T: OptionalSend>(buffer: usize) -> (Self::Sender<T>, Self::Receiver<T>) {
        let (sender, receiver) = mpsc::channel(buffer);
        (Boxing(sender), Boxing(receiver))
    }
}

impl<T: OptionalSend> MpscSender<BoxingMpsc, T> for Boxing<mpsc::Sender<Box<T>>> {
    fn send(&self, message: T) -> impl Future<Output = Result<(), SendError<T>>> + OptionalSend {
        self.0.send(Box::new(message)).map_err(|unsent| SendError(*unsent.0))
    }

    fn downgrade(&self) -> Boxing<mpsc::WeakSender<Box<T>>> {
        Boxing(self.0.downgrade())
    }
}

impl<T: OptionalSend> MpscWeakSender<BoxingMpsc, T> for Boxing<mpsc::WeakSender<Box<T>>> {
    fn upgrade(&self) -> Option<Boxing<mpsc::Sender<Box<T>>>> {
        self.0.upgrade().map(Boxing)
    }
}

impl<T: OptionalSend> MpscReceiver<T> for Boxing<mpsc::Receiver<Box<T>>> {
    fn recv(&mut self) -> impl Future<Output = Option<T>> + OptionalSend {
        self.0.recv().map(|received| received.map(|message| *message))
    }

    fn try_recv(&mut self) -> Result<T, TryRecvError> {
        self.0.try_recv().map(|message| *message).map_err(|error| match error {
            mpsc::error::TryRecvError::Empty => TryRecvError::Empty,
            mpsc::error::TryRecvError::Disconnected => TryRecvError::Disconnected,
        })
    }
}
