use super::*;
use clap::Parser;
use headwater_server::auth::{
    ClaimCondition, JwtRules, RootKey, Rules, ScopeClaim, ScopeTemplate, Scopes, Source,
};
use headwater_server::config::{
    Allowed, AuditLogSettings, ObjectStore, Tls, WebhookProxy, Webhooks,
};
use headwater_server::cors::{Cors, Rule};
use headwater_server::hosts::{Host, Hosts};
use headwater_server::limits::Limits;

#[derive(Debug, Parser)]
struct Flags {
    #[command(flatten)]
    settings: ServeArgs,
}

fn config(flags: &[&str]) -> Config {
    let flags = Flags::try_parse_from([&["x"], flags].concat()).expect("valid flags");
    flags.settings.into_config()
}

#[test]
fn without_flags_every_setting_is_its_default() {
    assert_eq!(config(&[]), Config::default());
}

#[test]
fn every_flag_reaches_its_own_setting() {
    let seconds = std::time::Duration::from_secs;
    let expected = Config {
        listen: "[::1]:7".parse().unwrap(),
        data_dir: "d".into(),
        tls: Some(Tls {
            certificate: "c".into(),
            key: "k".into(),
            client_ca: Some("a".into()),
            client_crl: Some("r".into()),
            acme: None,
        }),
        public_url: Some("https://x".into()),
        trusted_proxies: Proxies::new([Network::parse("10.0.0.0/8").unwrap()]),
        bucket: Some("demo".into()),
        auth: Some(Rules {
            root: RootKey::new(&"k".repeat(32)),
            second_root: RootKey::new(&"s".repeat(32)),
            anonymous: Scopes::parse("demo:read /x:read").unwrap(),
            jwt: Some(JwtRules {
                keys: Source::Url("https://x/keys".into()),
                keys_ca: Some("j".into()),
                audiences: ["a".into()].into(),
                issuers: ["i".into()].into(),
                conditions: [ClaimCondition::parse("c=v").unwrap()].into(),
                iat_offset: seconds(300),
                scope_claim: ScopeClaim::None,
                templates: vec![ScopeTemplate::parse("{org}:read,append").unwrap()],
                scope_streams: Vec::new(),
            }),
            conceal: true,
        }),
        insecure: true,
        public_metrics: true,
        console: false,
        metrics_buckets_max: 25,
        access_log: true,
        audit_log: AuditLogSettings {
            file: Some("l".into()),
            retention: seconds(71),
            bytes_max: 72,
        },
        cors: Cors::new([Rule::parse("demo=https://a.b").unwrap()]),
        allowed_hosts: Some(Hosts::new([Host::parse("a.b").unwrap()])),
        has_default_hosts: false,
        long_poll_timeout: seconds(1),
        sse_max_duration: seconds(2),
        sse_keep_alive: seconds(3),
        producer_wait: seconds(59),
        slow_reader_timeout: seconds(4),
        response_max_duration: seconds(5),
        header_timeout: seconds(6),
        idle_timeout: seconds(27),
        body_timeout: seconds(7),
        shutdown_delay: seconds(28),
        drain_timeout: seconds(8),
        append_bytes_max: 9,
        snapshot_bytes_max: 10,
        header_bytes_max: 11,
        read_page_bytes: 12,
        whole_reads: true,
        state_offsets: true,
        body_bytes_in_flight_max: 13,
        answer_bytes_in_flight_max: 26,
        memory_limit: Some(99 << 20),
        buffers: DEFAULTS.buffers,
        strict_memory: true,
        fixed_cache: true,
        enforces_container_quota: false,
        connections_max: 14,
        http2_connection_streams_max: 18,
        http2_streams_max: 19,
        http2_window_bytes: 20,
        http2_send_bytes_max: 21,
        http2_ping_interval: seconds(22),
        encoders_max: 23,
        is_encoders_max_given: false,
        compress_nearby: true,
        limits: Limits { requests_max: 24, ..Limits::default() },
        webhooks: Webhooks {
            loopback: Some(true),
            allowed: vec![Allowed::Host("h".into())],
            timeout: seconds(29),
            ca: Some("w".into()),
            proxy: WebhookProxy::parse("http://p:36").ok(),
        },
        paused: true,
        dev: None,
        commit: "unknown",
        log_file_bytes: 15,
        disk_reserve: Some(16),
        snapshot_grace: seconds(35),
        must_exist: true,
        replay_bytes_max: Some(17),
        purge_within: seconds(61),
        purge_rate: 62 << 20,
        store: ObjectStore {
            replicate: None,
            durable_in: "s3://bucket/p".parse().ok(),
            split_from: "s3://bucket/q".parse().ok(),
            window: Some(seconds(30)),
            timeout: seconds(31),
            cache_bytes: 32,
            delete_after: seconds(33),
            is_delete_after_given: false,
            takeover_after: seconds(34),
            advertise_url: Some("http://n".into()),
            redirect: true,
            insecure_peers: true,
            cold_standby: true,
            forward_moved: true,
        },
    };
    let flags = "--listen [::1]:7 --data-dir d --public-url https://x --bucket demo \
        --long-poll-timeout 1s --sse-max-duration 2s --sse-keep-alive 3s \
        --slow-reader-timeout 4s --response-max-duration 5s --header-timeout 6s \
        --idle-timeout 27s --shutdown-delay 28s --producer-wait 59s \
        --body-timeout 7s --drain-timeout 8s --max-append-size 9 --max-snapshot-size 10 \
        --max-header-size 11 --read-page-size 12 --max-body-memory 13 --max-connections 14 \
        --log-file-size 15 --disk-reserve 16 --must-exist \
         --paused --snapshot-grace 35s --webhook-allow h \
         --replay-max 17 --purge-within 61s --purge-rate 62MiB --auth --conceal \
        --insecure --jwt-keys https://x/keys --jwt-audience a --jwt-issuer i \
        --jwt-ca j --jwt-scope {org}:read,append \
        --jwt-require c=v --jwt-iat-offset 5m --jwt-scope-claim none \
        --tls-cert c --tls-key k --tls-client-ca a --tls-client-crl r \
        --http2-max-connection-streams 18 \
        --http2-max-streams 19 --http2-window-size 20 --http2-send-buffer 21 \
        --http2-ping-interval 22s --public-metrics --no-console --access-log \
        --audit-log l --audit-log-retention 71s --max-audit-log-size 72 \
        --max-encoders 23 --compress-nearby --max-requests 24 --metrics-buckets 25 \
        --cors demo=https://a.b --allowed-hosts a.b --trusted-proxies 10.0.0.0/8 \
        --max-answer-memory 26 --memory 99MiB --strict-memory --container-quota warn \
        --webhook-loopback --webhook-timeout 29s --webhook-ca w --webhook-proxy http://p:36 \
        --fixed-cache --split-from s3://bucket/q \
        --durable-in s3://bucket/p --store-window 30s --store-timeout 31s \
        --store-cache-size 32 --store-delete-after 33s --takeover-after 34s \
        --advertise-url http://n --redirect --insecure-peers --cold-standby --forward-moved \
        --whole-reads --state-offsets";
    let root_key = format!("{}\n{}", "k".repeat(32), "s".repeat(32));
    let access = ["--anonymous", "demo:read /x:read", "--root-key", &root_key];
    let flags: Vec<&str> = flags.split_whitespace().chain(access).collect();
    assert_eq!(config(&flags), expected);
}
