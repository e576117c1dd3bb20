//! What a client of the API sends after the preface of HTTP/2.

use bytes::{Bytes, BytesMut};
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, pending, ready};
use http::{Request, Response};
use http_body_util::{Either, Empty};
use raftwire::fuzzing::Env;
use raftwire_http2::{Field, Handler, PREFACE, Reply, RequestBody, serve};
use tokio::io::{empty, join, sink};

/// Returns the body of each request.
struct Echo;

impl Handler for Echo {
    type Method = ();
    type Body = Either<RequestBody, Empty<Bytes>>;

    fn call_bytes_max(&self) -> usize {
        1000
    }

    fn method(&self, path: &[u8], _: &[Field]) -> Option<()> {
        (path != b"/").then_some(())
    }

    fn call(&self, (): (), body: Bytes) -> BoxFuture<'static, Reply<Self::Body>> {
        let no_body = Response::new(Either::Right(Empty::new()));
        Box::pin(ready(if body.is_empty() { Err(no_body) } else { Ok(body) }))
    }

    fn answer(&self, request: Request<RequestBody>) -> BoxFuture<'static, Response<Self::Body>> {
        Box::pin(ready(Response::new(Either::Left(request.into_body()))))
    }
}

/// Serves a client that sends `input` and closes the connection.
///
/// The memory for it must be bounded. The shortest request has 12 bytes, and takes 2 KiB while it is open.
pub(super) fn connection(input: &[u8], env: &Env) {
    let received = BytesMut::from_iter(PREFACE.iter().chain(input));
    let peak = (env.peak_of)(&mut || {
        let served = serve(join(empty(), sink()), received.clone(), Echo, pending()).now_or_never();
        assert!(served.is_some(), "the connection has ended");
    });
    let peak_max = 256 * input.len() + (256 << 10);
    assert!(peak <= peak_max, "{peak} bytes allocated, {peak_max} expected at most");
}
