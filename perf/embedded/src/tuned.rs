//! The settings of tonic in `bench stream` and `bench embed`, for large and frequent messages.

use tonic::transport::{Endpoint, Server};

const WINDOW_BYTES: u32 = 64 << 20;
const HTTP2_FRAME_BYTES_MAX: u32 = 1 << 20;
pub const MESSAGE_BYTES_MAX: usize = 512 << 20;
pub const BATCH_BYTES: usize = 64 << 10;

pub fn tuned_server() -> Server {
    Server::builder()
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(HTTP2_FRAME_BYTES_MAX)
        .http2_adaptive_window(Some(false))
}

pub fn tuned_endpoint(url: &str) -> Result<Endpoint, String> {
    Ok(Endpoint::from_shared(url.to_owned())
        .map_err(|error| error.to_string())?
        .tcp_nodelay(true)
        .initial_stream_window_size(WINDOW_BYTES)
        .initial_connection_window_size(WINDOW_BYTES)
        .max_frame_size(HTTP2_FRAME_BYTES_MAX)
        .http2_adaptive_window(false))
}
