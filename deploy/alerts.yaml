# Alerts for Prometheus, in addition to those in etcd's contrib/mixin. docs/sickness.md explains the causes.
groups:
  - name: raftwire
    rules:
      - alert: RaftwireDiskIsSlow
        expr: raftwire_member_sick{cause="slow_log"} == 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} syncs its log slowly. Check its disk."
      - alert: RaftwireDiskHangs
        expr: max_over_time(raftwire_member_sick{cause=~"hung_log|hung_database"}[1m]) == 1
        for: 90s
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs ({{ $labels.cause }})."
      - alert: RaftwireDiskIsFull
        # Scrape --listen-metrics-urls. A full member closes its other ports.
        # The member may start again and again while room is short.
        expr: max_over_time(raftwire_member_sick{cause="full_disk"}[2m]) == 1
        labels: { severity: critical }
        annotations:
          summary: "The disk of {{ $labels.instance }} is full. Make room outside the data directory."
      - alert: RaftwireMemberIsDamaged
        expr: raftwire_member_sick{cause="damaged"} == 1
        labels: { severity: critical }
        annotations:
          summary: "The database of {{ $labels.instance }} is damaged. Its log says whether it mends itself."
      - alert: RaftwireMemberHasMendedItself
        expr: raftwire_member_mended == 1
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has replaced its database. Check its disk, and then move db.damaged away."
