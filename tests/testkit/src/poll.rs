//! Waits for a condition, in a test on tokio.

use std::time::Duration;
use tokio::time::timeout;

/// Polls until there is a value. The timeout only ends a test that would hang.
pub async fn until<T>(mut poll: impl FnMut() -> Option<T>) -> T {
    let polled = async {
        loop {
            if let Some(value) = poll() {
                return value;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(Duration::from_secs(60), polled).await.expect("the condition holds within 60 s")
}
