//! Probes on the port for metrics get their answer, whatever other connections do.

use super::frames::Connection;
use super::{FEW_FILES, start_site};
use crate::gateway::raw::Raw;
use raftwire_memberkit::soon;
use raftwire_testkit::port::ReservedPort;

#[test]
fn idle_connections_do_not_take_the_places_of_probes() {
    let port = ReservedPort::new();
    let metrics = port.address().to_string();
    let site = start_site(|site| {
        site.wrapper = FEW_FILES.map(Into::into).into();
        site.flags.push(format!("--listen-metrics-urls=http://{metrics}"));
    });
    // Clients have 10 places, and probes 16. An idle client of HTTP/2 keeps its place.
    let mut idle = Vec::new();
    for address in [&site.client_address, &metrics] {
        idle.extend((0..20).map(|_| Connection::new(address, 65_535)));
        for _ in 0..3 {
            let answer =
                soon(async { Raw::connect(&metrics, None).await.ask("GET /livez", "").await });
            assert_eq!(answer, "ok\n");
        }
    }
}
