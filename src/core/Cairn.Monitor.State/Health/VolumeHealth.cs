using Cairn.Maps.Stats;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Health;

internal static class VolumeHealth
{
    private const double WarningRatio = 0.8;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        VolumeCatalog catalog = input.State.Volumes;
        CatalogView view = new(input.Map, catalog);
        CatalogVolume[] unsettled =
        [
            .. catalog.Pools.Values.SelectMany(static p => p.Unsettled.Select(id => p.Volumes[id])),
        ];
        checks.AddIfAny(
            "VOLUME_OPERATION_INTERRUPTED",
            HealthSeverity.HealthWarn,
            [.. unsettled.Where(IsInterrupted).Select(view.DescribeJob)],
            static count => $"{count} volume(s) have an interrupted operation"
        );

        bool IsReadable((VolumeKey Volume, ulong Snapshot) link) =>
            catalog.Find(link.Volume) is { Record.Damage.Length: 0 } parent
            && view.GetSnapshots(parent).Contains(link.Snapshot)
            && view.GetAncestors(parent, link.Snapshot).Damage.Length == 0;
        IEnumerable<CatalogVolume> orphans = catalog.GetPendingPools(input.Map).Any()
            ? []
            : catalog
                .Children.Where(c => !IsReadable(c.Key))
                .SelectMany(static c => c.Value)
                .Select(key => catalog.Find(key)!);
        checks.AddIfAny(
            "VOLUME_DAMAGED",
            HealthSeverity.HealthWarn,
            [
                .. from volume in unsettled.Concat(orphans).DistinctBy(static v => v.Key)
                let damage = view.GetAncestors(volume).Damage
                where damage.Length > 0 && volume.Record.Trash is null
                select $"volume '{view.GetPath(volume)}' cannot be read: {damage}; "
                    + $"remove it with 'cairn volume rm {view.GetPath(volume)}'",
            ],
            static count => $"{count} volume(s) are damaged"
        );
        checks.AddIfAny(
            "VOLUME_IO_BLOCKED",
            HealthSeverity.HealthWarn,
            [
                .. from blocked in input.BlockedVolumes
                let volume = catalog.Find(blocked.Volume)
                where volume is not null
                select $"I/O on volume '{view.GetPath(volume)}' is blocked for {blocked.Reason}",
            ],
            static count => $"I/O is blocked on {count} volume(s)"
        );
        checks.AddIfAny("VOLUME_CATALOG_UNAVAILABLE", HealthSeverity.HealthWarn, input.CatalogProblems, static count =>
            $"the monitors cannot load or back up the volume catalog of {count} pool(s)"
        );

        Dictionary<long, long> snapshots = MapBudget.GetSnapshotBytes(input.Map);
        IEnumerable<(long Pool, string What, double Ratio)> usage = input
            .Map.Namespaces.Values.AggregateBy(static n => n.Id.Pool, 0.0, static (sum, n) => sum + n.GetEncodedSize())
            .Select(static p => (p.Key, "locks", p.Value / MapBudget.MaxLockBytes))
            .Concat(snapshots.Select(static p => (p.Key, "snapshots", (double)p.Value / MapBudget.MaxSnapshotBytes)))
            .Concat(
                view.Catalog.Pools.Select(static p =>
                    (p.Key, "volume records", (double)p.Value.Bytes / VolumeCommandHandler.MaxCatalogBytes)
                )
            );
        checks.AddIfAny(
            "POOL_NEAR_MAP_LIMIT",
            HealthSeverity.HealthWarn,
            [
                .. usage
                    .Where(static u => u.Ratio >= WarningRatio)
                    .Select(u =>
                        $"the {u.What} of pool '{view.GetPoolName(u.Pool)}' use {(int)(u.Ratio * 100)}% of the space allowed for them; "
                        + "remove volumes or snapshots, or use another pool"
                    ),
            ],
            static count => $"{count} per-pool limit(s) on metadata have almost been reached"
        );
    }

    private static bool IsInterrupted(CatalogVolume volume) =>
        volume.Record.Job is not null && !volume.LiveHandles.Any(static h => h.RunsJob);
}
