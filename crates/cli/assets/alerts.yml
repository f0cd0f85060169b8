# Prometheus alerts for Headwater, to list under `rule_files`. Each says what is wrong and what to
# do, and names its runbook entry. Adjust the thresholds to your disk and load.
groups:
  - name: headwater
    rules:
      - alert: HeadwaterDown
        # `up` alone would match every target that Prometheus scrapes.
        expr: up == 0 and on (job, instance) count_over_time(headwater_build_info[1w]) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-server-is-down-or-keeps-restarting
          summary: "{{ $labels.instance }} cannot be scraped"
          description: >-
            The process has exited, or /-/metrics is blocked. Exit code 6 means that a write or sync
            failed. The server's log says why.

      - alert: HeadwaterMissing
        expr: >-
          absent(headwater_build_info)
          unless on () count(up == 0 and on (job, instance) count_over_time(headwater_build_info[1w]))
        for: 5m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-server-is-down-or-keeps-restarting
          summary: No Headwater server is being scraped
          description: >-
            Prometheus has no Headwater target. Check scrape_configs, and the key that it scrapes
            with.

      - alert: HeadwaterNotWritable
        expr: headwater_disk_writable == 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-disk-is-full
          summary: "{{ $labels.instance }} is refusing new data"
          description: >-
            The disk is down to its reserve, or the write-ahead log has stopped. /-/readyz says
            which. Delete streams, advance retention, or add disk space.

      - alert: HeadwaterCommitStuck
        expr: headwater_commit_age_seconds > 10
        for: 30s
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#writes-hang
          summary: "{{ $labels.instance }} is not acknowledging writes"
          description: >-
            A commit is stuck because the disk hangs, or with --durable-in the object store. Check
            the volume and the kernel log. Writes resume automatically when the disk responds.

      - alert: HeadwaterDiskFullSoon
        expr: >-
          predict_linear(headwater_disk_free_bytes[10m], 3600) < headwater_disk_reserve_bytes
          and delta(headwater_disk_free_bytes[2m]) < 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-disk-is-full
          summary: "The disk of {{ $labels.instance }} will be full within an hour"
          description: >-
            At the rate of the last ten minutes, the disk will be down to its reserve within an
            hour, and writes will get 507. `headwater top --by received` lists the streams that
            receive the most.

      - alert: HeadwaterDiskFillsUp
        expr: predict_linear(headwater_disk_free_bytes[6h], 3 * 24 * 3600) < headwater_disk_reserve_bytes
        for: 1h
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-disk-is-full
          summary: "The disk of {{ $labels.instance }} will be full within three days"
          description: At the rate of the last six hours, only the reserve will be left in three days.

      - alert: HeadwaterMemoryNearLimit
        expr: headwater_stream_memory_bytes >= 0.8 * headwater_stream_memory_limit_bytes
        for: 1m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#memory-is-full
          summary: "The streams of {{ $labels.instance }} use 80 % of their memory limit"
          description: >-
            At 100 %, creates get 507 MEMORY_FULL, unless --container-quota only warns. Delete
            streams, raise --memory or the container's limit, or move a bucket to another cluster.

      - alert: HeadwaterStreamsNearLimit
        expr: headwater_streams >= 0.8 * headwater_streams_max
        for: 1m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#memory-is-full
          summary: "{{ $labels.instance }} is at 80 % of its stream limit"
          description: At 100 %, creates get 409 STREAM_LIMIT. Delete streams, or raise --max-streams.

      - alert: HeadwaterDamagedData
        expr: >-
          increase(headwater_refusals_total{code="DATA_DAMAGED"}[15m]) > 0
          or increase(headwater_damage_found_total[15m]) > 0
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#data-is-damaged
          summary: "{{ $labels.instance }} has found corrupted data"
          description: >-
            Run headwater verify on a backup, then on the directory with the server stopped, and
            restore the data that it reports as damaged.

      - alert: HeadwaterInternalErrors
        expr: increase(headwater_refusals_total{code="INTERNAL"}[15m]) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#requests-fail-with-5xx
          summary: "A request has hit a bug in {{ $labels.instance }}"
          description: The server's log has a line with the response's request id.

      - alert: HeadwaterServerErrors
        expr: >-
          sum by (instance) (rate(headwater_http_requests_total{status="5xx"}[5m]))
          > 0.01 * sum by (instance) (rate(headwater_http_requests_total[5m]))
        for: 5m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#requests-fail-with-5xx
          summary: "Over 1 % of the responses of {{ $labels.instance }} are 5xx"
          description: headwater_refusals_total shows the codes, and docs/errors.md explains them.

      - alert: HeadwaterSlowAcks
        expr: >-
          histogram_quantile(0.99,
          sum by (instance, le) (rate(headwater_ack_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#requests-are-slow
          summary: "Appends to {{ $labels.instance }} are slow to become durable"
          description: >-
            The 99th percentile of the time until an append is durable is over a second. If
            headwater_fsync_duration_seconds is high too, the disk is the cause.

      - alert: HeadwaterSlowSyncs
        expr: >-
          histogram_quantile(0.99, sum by (instance, le)
          (rate(headwater_fsync_duration_seconds_bucket{file="log"}[5m]))) > 0.25
        for: 10m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#requests-are-slow
          summary: "The disk of {{ $labels.instance }} syncs slowly"
          description: The 99th percentile of log syncs is over 250 ms.

      - alert: HeadwaterPaused
        expr: increase(headwater_paused_seconds_total[15m]) > 5
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#requests-are-slow
          summary: "{{ $labels.instance }} has been stalled for several seconds"
          description: >-
            The whole process was starved of CPU or memory, or the machine was suspended. Check its
            resource limits and the host.

      - alert: HeadwaterRestarts
        expr: >-
          changes(process_start_time_seconds[15m]) > 2
          and on (job, instance) count_over_time(headwater_build_info[15m])
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-is-down-or-keeps-restarting
          summary: "{{ $labels.instance }} keeps restarting"
          description: Its log says why it exited each time.

      - alert: HeadwaterLongReplay
        expr: headwater_replay_bytes > 2 * 1024 * 1024 * 1024
        for: 30m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#checkpoints-fall-behind
          summary: "A restart of {{ $labels.instance }} would take a long time"
          description: >-
            Checkpoints are falling behind or failing. The server logs each attempt that waits for
            disk space.

      - alert: HeadwaterConnectionsNearLimit
        expr: headwater_connections > 0.9 * headwater_connections_max
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-refuses-requests-at-a-limit
          summary: "{{ $labels.instance }} is near its connection limit"
          description: Raise --max-connections and the file descriptor limit (ulimit -n).

      - alert: HeadwaterDescriptorsNearLimit
        # A server without a free file descriptor may no longer respond to scrapes.
        expr: >-
          max_over_time(process_open_fds[10m]) > 0.9 * max_over_time(process_max_fds[10m])
          and on (job, instance) count_over_time(headwater_build_info[10m])
        for: 1m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-refuses-requests-at-a-limit
          summary: "{{ $labels.instance }} is near its file descriptor limit"
          description: Raise the file descriptor limit (ulimit -n).

      - alert: HeadwaterLimitsReached
        # A refused idempotency key cannot be retried for hours, so one is enough.
        expr: >-
          sum by (instance, limit) (rate(headwater_limits_refused_total[5m])) > 1
          or sum by (instance, limit)
          (increase(headwater_limits_refused_total{limit="PRODUCER_LIMIT"}[1h])) > 0
        for: 10m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-refuses-requests-at-a-limit
          summary: "{{ $labels.instance }} is refusing requests at the limit {{ $labels.limit }}"
          description: docs/errors.md explains the limit and what to do.

      - alert: HeadwaterAuthFailures
        expr: sum by (instance) (rate(headwater_auth_failures_total{reason="invalid"}[5m])) > 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#clients-send-invalid-credentials
          summary: "{{ $labels.instance }} is receiving invalid credentials"
          description: A client has an old key, or somebody is guessing keys.

      - alert: HeadwaterCertificateEnds
        expr: headwater_certificate_expiry_seconds - time() < 7 * 24 * 3600
        for: 1h
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-certificate-expires-soon
          summary: "The certificate of {{ $labels.instance }} expires within a week"
          description: >-
            The certificate has not been renewed. With --acme-domain, the server renews it, and its
            log says why that failed. Short-lived certificates need a lower threshold.

      - alert: HeadwaterDeliveriesFail
        # A failed delivery is retried about once a minute, so one broken receiver is enough.
        expr: >-
          sum by (instance, type) (rate(headwater_subscription_delivery_failures_total[3m])) > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#webhooks-fail
          summary: "{{ $labels.instance }} keeps failing to deliver wakes of type {{ $labels.type }}"
          description: >-
            `headwater subscription ls BUCKET` shows the failed subscriptions, and `headwater
            subscription show` their last error. Fix the receiver, or create the wake stream.

      - alert: HeadwaterNoOwner
        expr: max by (job) (headwater_cluster_owner) == 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-cluster-has-no-owner
          summary: "No node of {{ $labels.job }} serves requests"
          description: >-
            No node can reach the object store, or failovers are failing. See `headwater cluster
            status URL` and the logs of the nodes.

      - alert: HeadwaterStandbyWithoutUplink
        expr: >-
          headwater_uplinks < headwater_wanted_uplinks
          and on (job) max by (job) (headwater_cluster_owner) == 1
        for: 2m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-standby-has-no-uplink
          summary: "The standby {{ $labels.instance }} has no uplink to the owner"
          description: >-
            The standby cannot reach the owner's --advertise-url, or the owner refuses it. The
            standby's log says which.

      - alert: HeadwaterStandbyCannotTakeOver
        expr: headwater_standby_blocked == 1
        for: 2m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-standby-cannot-take-over
          summary: "The standby {{ $labels.instance }} cannot take over because of its {{ $labels.reason }}"
          description: >-
            The standby may still serve clients, but the cluster has lost redundancy. Its log shows
            the object store's error, or how much disk space is free.

      - alert: HeadwaterStandbyCold
        expr: headwater_standby_cold == 1
        for: 15m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-take-over-is-slow
          summary: "The standby {{ $labels.instance }} stays cold"
          description: >-
            In a failover, writers would wait until the standby has loaded all streams. Its log
            gives the reason, which is usually a lack of memory.

      - alert: HeadwaterReplicaBehind
        expr: headwater_replication_lag_seconds > 60
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-replica-is-behind
          summary: "The replica of {{ $labels.instance }} is more than a minute behind"
          description: >-
            Losing the disk would lose the writes that the replica lacks. The server's log shows the
            object store's errors.

      - alert: HeadwaterStoreIncomplete
        expr: headwater_store_missing_objects > 0 or headwater_store_upload_blocked == 1
        for: 2m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-store-has-lost-objects
          summary: "The object store of {{ $labels.instance }} lacks data that the server cannot upload"
          description: >-
            The store has lost objects, or a file is damaged or refused. The server's log names them, and
            `headwater verify URL` lists the affected streams.

      - alert: HeadwaterStoreRepaired
        expr: increase(headwater_store_repairs_total[1h]) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-store-has-lost-objects
          summary: "{{ $labels.instance }} has repaired lost objects or a damaged file"
          description: >-
            Something deletes objects in the store, such as a lifecycle rule, or the local disk
            damages data. The server's log says which.

      - alert: HeadwaterSplitFenced
        expr: headwater_split_phase{phase="fence"} == 1
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#a-split-does-not-finish
          summary: "A split of {{ $labels.instance }} keeps its buckets unavailable"
          description: >-
            The owner cannot write its decision to the prefix of the new cluster. Its log shows the
            object store's error.

      - alert: HeadwaterSplitNotAudited
        expr: headwater_split_phase{phase="audit"} == 1
        for: 15m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#a-split-does-not-finish
          summary: "The new cluster of a split of {{ $labels.instance }} has not confirmed its data"
          description: >-
            Either no node of the new cluster is running, so the moved buckets are unavailable, or
            its prefix lacks objects. The old cluster keeps all data meanwhile.

      - alert: HeadwaterSplitOpen
        expr: max by (job) (max_over_time(headwater_split_phase[5m])) == 1
        for: 2h
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-split-does-not-finish
          summary: "A split of {{ $labels.job }} has been open for two hours"
          description: >-
            The store holds the data twice, and purges wait. `headwater cluster status URL` shows
            the phase.

      - alert: HeadwaterSubscriptionBehind
        expr: headwater_subscription_oldest_pending_seconds > 1800
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-subscription-is-behind
          summary: "A subscription of {{ $labels.instance }} has kept messages waiting for half an hour"
          description: >-
            A subscription has had no ack, or a stream of a pool gets no worker, fails or does not
            catch up. `headwater subscription ls BUCKET` shows the affected subscriptions. Retention
            rules can discard pending messages.

      - alert: HeadwaterPoolBacklog
        # The minimum ignores bursts that the workers clear. A single jump raises it for only 10m.
        expr: >-
          min_over_time(headwater_pool_ready_streams[10m])
          > min_over_time(headwater_pool_ready_streams[10m] offset 10m)
        for: 15m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-pool-falls-behind
          summary: "More and more streams of {{ $labels.instance }} wait for a worker of a pool"
          description: >-
            Work arrives faster than the workers finish it. `headwater subscription ls BUCKET` shows
            the pools with pending streams. Start more workers, or raise their concurrency.

      - alert: HeadwaterPoolStreamsFail
        expr: headwater_pool_failing_streams > 0
        for: 15m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-stream-of-a-pool-is-stuck
          summary: "{{ $value }} streams in pools of {{ $labels.instance }} keep failing"
          description: >-
            Their handler fails, or its worker dies, before it acknowledges a message. `headwater
            subscription ls BUCKET` names the pool, and `headwater subscription show` the streams
            with their errors and pending messages.

      - alert: HeadwaterPoolLeaseOld
        # Set the threshold above the time of your longest handler.
        expr: headwater_pool_oldest_lease_seconds > 3600
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-stream-of-a-pool-is-stuck
          summary: "A worker has held a stream of {{ $labels.instance }} for over an hour"
          description: >-
            A worker keeps renewing the lease of a handler that hangs, so no other worker gets that
            stream. Find the holder of the lease, and restart it.

      - alert: HeadwaterPoolAlarmsLate
        # An alarm waits for the running turn of its stream. Raise the threshold for long handlers.
        expr: headwater_pool_alarm_late_seconds > 600
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#alarms-are-late
          summary: "An alarm in a pool of {{ $labels.instance }} is more than ten minutes late"
          description: >-
            No worker has handled an alarm that is due, so a timeout or a scheduled job has not run.
            `headwater subscription show` prints how late the oldest alarm of a pool is.

      - alert: HeadwaterPendingMessagesDiscarded
        expr: increase(headwater_subscription_discarded_bytes_total{cause="retention"}[15m]) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-subscription-is-behind
          summary: "{{ $labels.instance }} has discarded messages before a subscriber acknowledged them"
          description: >-
            The server's log names the subscriptions and streams, and the next wakes report the
            gaps. With max-unacked-age, a retention rule waits for subscribers.

      - alert: HeadwaterSubscriptionLinkLimit
        expr: headwater_subscriptions_at_link_limit > 0
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#new-streams-cause-no-wakes
          summary: "New streams of {{ $labels.instance }} cause no wakes"
          description: >-
            `headwater subscription ls BUCKET` shows the links of a bucket. Delete streams or
            subscriptions, or raise --max-subscription-links.

      - alert: HeadwaterRetentionWaitsForSnapshot
        # Raise the threshold if idle streams may keep the messages after their last snapshot.
        expr: headwater_retention_waiting_streams{reason="snapshot"} > 0
        for: 1h
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-retention-rule-waits-for-a-snapshot
          summary: "Retention rules of {{ $labels.instance }} have waited for snapshots for an hour"
          description: >-
            A rule discards nothing after the snapshot of its stream, so these streams exceed their
            limits. `headwater ls BUCKET --json` shows them by retention_waits_for. Publish newer
            snapshots.

      - alert: HeadwaterErasureLate
        expr: headwater_purge_oldest_deletion_seconds > headwater_purge_deadline_seconds
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#erasure-is-late
          summary: "{{ $labels.instance }} still has data that it should have erased"
          description: >-
            `headwater purge --status` shows what the purge waits for, and names damaged files.
            Check the free disk space and the object store, or raise --purge-rate.
