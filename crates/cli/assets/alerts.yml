# Alerts about Headwater, for `rule_files` of Prometheus. Each says what is wrong and what to do,
# and names its entry in the runbook. Thresholds are to be fitted to the disk and the load.
groups:
  - name: headwater
    rules:
      - alert: HeadwaterDown
        # `up` alone would tell of every program that Prometheus asks.
        expr: up == 0 and on (job, instance) count_over_time(headwater_build_info[1w]) > 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-server-is-down-or-keeps-restarting
          summary: "{{ $labels.instance }} cannot be scraped"
          description: >-
            The process has ended, or /-/metrics is not let through. A process that ended with exit
            code 6 had a failed write or sync; its log says why.

      - alert: HeadwaterMissing
        expr: >-
          absent(headwater_build_info)
          unless on () count(up == 0 and on (job, instance) count_over_time(headwater_build_info[1w]))
        for: 5m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-server-is-down-or-keeps-restarting
          summary: No Headwater server is scraped
          description: >-
            Prometheus knows of none: look at scrape_configs, and at the key that it scrapes with.

      - alert: HeadwaterNotWritable
        expr: headwater_disk_writable == 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-disk-is-full
          summary: "{{ $labels.instance }} takes no new data"
          description: >-
            Only the reserve is left of the disk, or the log has stopped. /-/readyz tells which.
            Delete streams, advance retention, or add disk space.

      - alert: HeadwaterCommitStuck
        expr: headwater_commit_age_seconds > 10
        for: 30s
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#writes-hang
          summary: "No write to {{ $labels.instance }} is acknowledged"
          description: >-
            A commit does not end: the disk hangs, or with --durable-in the object store. Look at
            the volume and the kernel's log. Writes go on by themselves when the disk answers.

      - alert: HeadwaterDiskFullSoon
        expr: >-
          predict_linear(headwater_disk_free_bytes[10m], 3600) < headwater_disk_reserve_bytes
          and delta(headwater_disk_free_bytes[2m]) < 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-disk-is-full
          summary: "The disk of {{ $labels.instance }} is full within an hour"
          description: >-
            At the rate of the last ten minutes only the reserve is left in an hour, and writes get
            507 then. `headwater top --by received` names the streams that take most.

      - alert: HeadwaterDiskFillsUp
        expr: predict_linear(headwater_disk_free_bytes[6h], 3 * 24 * 3600) < headwater_disk_reserve_bytes
        for: 1h
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-disk-is-full
          summary: "The disk of {{ $labels.instance }} is full within three days"
          description: At the rate of the last six hours only the reserve is left in three days.

      - alert: HeadwaterMemoryNearLimit
        expr: headwater_stream_memory_bytes >= 0.8 * headwater_stream_memory_limit_bytes
        for: 1m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#memory-is-full
          summary: "The streams of {{ $labels.instance }} take 80 % of their memory"
          description: >-
            At 100 %, creates get 507 MEMORY_FULL, unless --container-quota only warns. Delete streams,
            raise --memory or the limit of the container, or move a bucket to another cluster.

      - alert: HeadwaterStreamsNearLimit
        expr: headwater_streams >= 0.8 * headwater_streams_max
        for: 1m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#memory-is-full
          summary: "{{ $labels.instance }} has 80 % of the streams that it may have"
          description: At 100 %, creates get 409 STREAM_LIMIT. Delete streams, or raise --max-streams.

      - alert: HeadwaterDamagedData
        expr: >-
          increase(headwater_refusals_total{code="DATA_DAMAGED"}[15m]) > 0
          or increase(headwater_damage_found_total[15m]) > 0
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#data-is-damaged
          summary: "{{ $labels.instance }} has met stored bytes that are not what was written"
          description: >-
            Run headwater verify on a backup, then on the directory with the server stopped, and
            restore what it names.

      - alert: HeadwaterInternalErrors
        expr: increase(headwater_refusals_total{code="INTERNAL"}[15m]) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#requests-fail-with-5xx
          summary: "A request has met a bug of {{ $labels.instance }}"
          description: The log has a line with the request id of the answer.

      - alert: HeadwaterServerErrors
        expr: >-
          sum by (instance) (rate(headwater_http_requests_total{status="5xx"}[5m]))
          > 0.01 * sum by (instance) (rate(headwater_http_requests_total[5m]))
        for: 5m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#requests-fail-with-5xx
          summary: "One in a hundred answers of {{ $labels.instance }} is a 5xx"
          description: headwater_refusals_total tells the codes, docs/errors.md what they mean.

      - alert: HeadwaterSlowAcks
        expr: >-
          histogram_quantile(0.99,
          sum by (instance, le) (rate(headwater_ack_duration_seconds_bucket[5m]))) > 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#requests-are-slow
          summary: "Appends to {{ $labels.instance }} wait long for the disk"
          description: >-
            One in a hundred waits for a second or more until it is durable. Compare
            headwater_fsync_duration_seconds: if the syncs are slow, it is the disk.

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
          description: One in a hundred syncs of the log takes a quarter of a second or more.

      - alert: HeadwaterPaused
        expr: increase(headwater_paused_seconds_total[15m]) > 5
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#requests-are-slow
          summary: "{{ $labels.instance }} stands still for seconds"
          description: >-
            The whole process got no processor or no memory, or the machine was stopped. Look at its
            limits and at the host.

      - alert: HeadwaterRestarts
        expr: >-
          changes(process_start_time_seconds[15m]) > 2
          and on (job, instance) count_over_time(headwater_build_info[15m])
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-is-down-or-keeps-restarting
          summary: "{{ $labels.instance }} starts again and again"
          description: Its log tells why it ended each time.

      - alert: HeadwaterLongReplay
        expr: headwater_replay_bytes > 2 * 1024 * 1024 * 1024
        for: 30m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#checkpoints-fall-behind
          summary: "A restart of {{ $labels.instance }} would take long"
          description: >-
            Checkpoints do not keep up, or fail: the log has a line for each attempt that waits for
            room.

      - alert: HeadwaterConnectionsNearLimit
        expr: headwater_connections > 0.9 * headwater_connections_max
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-refuses-requests-at-a-limit
          summary: "{{ $labels.instance }} has nearly all connections that it may have"
          description: Raise --max-connections and the limit of descriptors (ulimit -n).

      - alert: HeadwaterDescriptorsNearLimit
        # Without a free descriptor a server can perhaps not be asked any more.
        expr: >-
          max_over_time(process_open_fds[10m]) > 0.9 * max_over_time(process_max_fds[10m])
          and on (job, instance) count_over_time(headwater_build_info[10m])
        for: 1m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-refuses-requests-at-a-limit
          summary: "{{ $labels.instance }} has nearly all descriptors open that it may"
          description: Raise the limit of descriptors (ulimit -n).

      - alert: HeadwaterLimitsReached
        expr: sum by (instance, limit) (rate(headwater_limits_refused_total[5m])) > 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-server-refuses-requests-at-a-limit
          summary: "{{ $labels.instance }} refuses requests by its limit {{ $labels.limit }}"
          description: docs/errors.md tells what the limit is about and what to do.

      - alert: HeadwaterAuthFailures
        expr: sum by (instance) (rate(headwater_auth_failures_total{reason="invalid"}[5m])) > 1
        for: 10m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#clients-send-invalid-credentials
          summary: "{{ $labels.instance }} is offered credentials that are not good"
          description: A client has an old key, or somebody is trying keys.

      - alert: HeadwaterCertificateEnds
        expr: headwater_certificate_expiry_seconds - time() < 7 * 24 * 3600
        for: 1h
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-certificate-expires-soon
          summary: "The certificate of {{ $labels.instance }} ends within a week"
          description: >-
            Whoever renews it has not done so. With --acme-domain it is the server, and its log says
            why. Certificates that live for days only need another threshold.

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
            subscription show` their last error. Repair the receiver, or create the wake stream.

      - alert: HeadwaterNoOwner
        expr: max by (job) (headwater_cluster_owner) == 0
        for: 1m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#the-cluster-has-no-owner
          summary: "No node of {{ $labels.job }} serves requests"
          description: >-
            No node reaches the object store, or take-overs fail. See `headwater cluster status URL`
            and the logs of the nodes.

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
            It cannot reach the owner's --advertise-url, or the owner refuses it; its log says
            which.

      - alert: HeadwaterStandbyCannotTakeOver
        expr: headwater_standby_blocked == 1
        for: 2m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-standby-cannot-take-over
          summary: "The standby {{ $labels.instance }} cannot take over because of its {{ $labels.reason }}"
          description: >-
            It may still serve clients, but the cluster has lost redundancy. Its log has the error
            of the object store, or says how much of its disk is free.

      - alert: HeadwaterStandbyCold
        expr: headwater_standby_cold == 1
        for: 15m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-take-over-is-slow
          summary: "The standby {{ $labels.instance }} stays cold"
          description: >-
            At a take-over, writers would wait until it has loaded all streams. Its log has the
            reason, which usually is a lack of memory.

      - alert: HeadwaterReplicaBehind
        expr: headwater_replication_lag_seconds > 60
        for: 5m
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#the-replica-is-behind
          summary: "The replica of {{ $labels.instance }} is more than a minute behind"
          description: >-
            Losing the disk would lose the writes of that time. The server's log has the errors of
            the object store.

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
            The owner cannot write its decision to the prefix of the new cluster. Its log has the
            error of the object store.

      - alert: HeadwaterSplitNotAudited
        expr: headwater_split_phase{phase="audit"} == 1
        for: 15m
        labels:
          severity: page
        annotations:
          runbook: docs/runbook.md#a-split-does-not-finish
          summary: "The new cluster of a split of {{ $labels.instance }} has not confirmed its data"
          description: >-
            Either no node of the new cluster runs, and the moved buckets are unavailable, or its
            prefix lacks objects. The old cluster keeps all data meanwhile.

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
          summary: "A subscription of {{ $labels.instance }} has had no ack for half an hour"
          description: >-
            Messages are pending. `headwater subscription ls BUCKET` shows for which subscriptions.
            Start their workers, or remove unused ones. Retention rules can discard pending messages.

      - alert: HeadwaterPendingMessagesDiscarded
        expr: increase(headwater_subscription_discarded_bytes_total{cause="retention"}[15m]) > 0
        labels:
          severity: ticket
        annotations:
          runbook: docs/runbook.md#a-subscription-is-behind
          summary: "{{ $labels.instance }} has discarded messages before a subscriber had them"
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
