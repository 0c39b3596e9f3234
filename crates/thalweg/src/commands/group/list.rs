//! `thalweg group ls`: the consumer groups and KCL applications of one stream, or of all.

use futures::StreamExt;
use thalweg_client::readers::ReaderKind;
use thalweg_client::{CallError, Reason, StreamName};

use super::{LsArgs, show};
use crate::cli::Format;
use crate::output::tell;

/// Streams that are asked at the same time.
const CALLS_MAX: usize = 16;

pub(super) async fn run(args: LsArgs) -> anyhow::Result<()> {
    let cluster = args.connect.open_for_any(args.stream()).await?;
    let named = args.stream().map(|stream| &**stream);
    let streams = match named {
        Some(stream) => vec![stream.clone()],
        None => {
            let all = cluster.wait("listing the streams", cluster.streams().list()).await?;
            all.into_iter().map(|stream| stream.name).collect()
        }
    };
    let listing = of_each(&streams, async |stream| match cluster.client().groups().list(stream).await {
        Err(error)
            if named.is_none() && matches!(error.reason(), Some(Reason::StreamNotFound | Reason::PermissionDenied)) =>
        {
            tell(&format!("the groups of `{stream}` are not shown: {error}"));
            Ok(Vec::new())
        }
        listed => listed,
    });
    let groups = cluster.wait("listing the consumer groups", listing).await?;
    let health = |kind| cluster.health(move |all| all.of_kind(kind).of_stream(named));
    show::groups(&groups, Some(&health(ReaderKind::Group).await), args.output.format())?;
    // Scripts read a group from each line of JSON.
    if args.output.format() == Format::Json {
        return Ok(());
    }
    let listing = of_each(&streams, async |stream| match cluster.client().kcl_applications(stream).await {
        // A node of an earlier version does not know the call.
        Err(error) if matches!(error.reason(), Some(Reason::InvalidArgument | Reason::PermissionDenied)) => {
            Ok(Vec::new())
        }
        listed => listed,
    });
    match listing.await {
        Ok(applications) if applications.is_empty() => {}
        Ok(applications) => show::kcl_applications(&applications, &health(ReaderKind::Kcl).await)?,
        Err(error) => tell(&format!("KCL applications are not shown: {error}")),
    }
    Ok(())
}

/// What `list` returns for each stream, in the order of the streams.
async fn of_each<T>(
    streams: &[StreamName],
    list: impl AsyncFn(&StreamName) -> Result<Vec<T>, CallError>,
) -> Result<Vec<(StreamName, T)>, CallError> {
    let list = &list;
    let calls = streams.iter().map(|stream| async move { (stream, list(stream).await) });
    let mut answers = futures::stream::iter(calls).buffered(CALLS_MAX);
    let mut all = Vec::new();
    while let Some((stream, answer)) = answers.next().await {
        all.extend(answer?.into_iter().map(|one| (stream.clone(), one)));
    }
    Ok(all)
}
