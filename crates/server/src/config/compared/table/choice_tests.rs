//! Demands a choice for each setting: nodes compare it, or it is listed here. Otherwise a standby
//! could respond differently from its owner, or a split change what clients get, without a warning.

use std::collections::BTreeSet;

use super::ROWS;

/// The settings that no nodes compare, separated by spaces.
const NOT_COMPARED: [&str; 6] = [
    // The addresses, files and certificates of one node, and the checks at its start.
    "listen data-dir advertise-url insecure must-exist tls-key tls-client-ca tls-client-crl \
     acme-domain acme-contact acme-directory acme-ca acme-dir jwt-ca webhook-ca",
    // What a node shows to its operator.
    "log-level log-format access-log audit-log metrics-buckets no-console",
    // How long a node waits for its own connections.
    "slow-reader-timeout response-max-duration header-timeout idle-timeout body-timeout \
     shutdown-delay drain-timeout http2-ping-interval",
    // The resources of a node, which depend on its machine.
    "memory strict-memory fixed-cache container-quota max-body-memory max-answer-memory \
     max-header-size max-connections http2-max-connection-streams http2-max-streams \
     http2-window-size http2-send-buffer max-encoders compress-nearby max-requests \
     max-live-readers max-stream-readers max-user-readers max-followed-streams max-watches \
     no-bucket-shares log-file-size disk-reserve replay-max purge-rate store-cache-size",
    // How a node uses its store, and its part in the cluster.
    "replicate durable-in split-from store-window store-timeout takeover-after redirect \
     cold-standby",
    // Only the value of the owner counts, and each cluster may have its own.
    "bucket producer-wait snapshot-grace max-keys max-streams max-bucket-streams max-bucket-size \
     max-subscriptions max-subscription-links max-webhook-deliveries webhook-timeout \
     audit-log-retention max-audit-log-size",
];

/// Settings that are compared as a part of another one.
const PART_OF: [(&str, &str); 2] =
    [("root-key-file", "root-key"), ("max-request-burst", "max-request-rate")];

/// The crate `headwater` declares the settings, and its tests keep these tables complete.
fn settings(page: &str) -> BTreeSet<&str> {
    let rows = page.lines().filter_map(|line| line.strip_prefix("| `--"));
    rows.filter_map(|row| Some(row.split_once("` | `HEADWATER_")?.0)).collect()
}

/// The flags that an uplink or a split compares.
fn compared() -> BTreeSet<String> {
    let mut names: BTreeSet<String> = ROWS.iter().map(|row| row.name.to_owned()).collect();
    for (part, whole) in PART_OF {
        assert!(names.contains(whole), "--{part} is a part of --{whole}, which is not compared");
        names.insert(part.to_owned());
    }
    names
}

#[test]
fn each_setting_is_compared_or_listed_as_not_compared() {
    let page = std::fs::read_to_string("../../docs/configuration.md").expect("the manual");
    let settings = settings(&page);
    let compared = compared();
    let listed: BTreeSet<&str> = NOT_COMPARED.into_iter().flat_map(str::split_whitespace).collect();
    for name in &listed {
        assert!(settings.contains(name), "--{name} is in NOT_COMPARED, but is no setting");
        assert!(!compared.contains(*name), "--{name} is in NOT_COMPARED, but nodes compare it");
    }
    for name in settings {
        assert!(
            compared.contains(name) || listed.contains(name),
            "must nodes agree on --{name}? Add a row to config/compared/table.rs, or else add it \
             to NOT_COMPARED"
        );
    }
}
