using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Volumes;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports the losses that have been accepted, until they are acknowledged.</summary>
internal static class LossHealth
{
    private const int MaxNamedVolumes = 20;
    private const int MaxNamedObjects = 3;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        LossRecord[] losses = [.. input.Map.Losses.Unacknowledged];
        if (losses.Length == 0)
        {
            return;
        }

        Finding[] findings = [.. losses.Select(loss => Describe(input, loss))];
        int pgs = losses.DistinctBy(static loss => loss.Pg).Count();
        checks.Add(
            "DATA_LOST",
            HealthSeverity.HealthErr,
            $"data was lost in {pgs} pg(s)",
            (ulong)losses.Length,
            [.. findings.Select(static finding => finding.Detail)],
            sinceUnixMs: losses[0].UnixMs,
            findings
        );

        IEnumerable<string> services = ServiceObject
            .ListGivenUp(input.Map)
            .Select(lost => lost.DescribeLoss(input.Map));
        IEnumerable<string> catalogs = VolumeCatalogLoss
            .List(input.Map)
            .Select(loss => VolumeCatalogLoss.Describe(input.Map, loss));
        IEnumerable<string> suspensions = ServiceObject.DescribeSuspensions(input.Map);
        IEnumerable<string> volumes = DescribeVolumes(input, static (view, volume) => view.MayHaveLostData(volume));
        checks.AddNotes("DATA_LOST", [.. catalogs, .. services, .. suspensions, .. volumes]);
    }

    /// <summary>Names the first volumes that some pending losses would affect.</summary>
    /// <remarks>
    /// The search for a volume ends at its first affected object, so the cost follows the pool's number of PGs, and not
    /// the size of the volumes. Buckets are not named, because only their indexes know their objects.
    /// </remarks>
    public static IEnumerable<string> DescribeAffected(HealthInput input, LossScope losses) =>
        DescribeVolumes(input, (view, volume) => view.CreateLossMapper(volume, losses).IsAffected(snapshot: 0));

    /// <summary>Names the first affected volumes, and the command that lists everything.</summary>
    private static IEnumerable<string> DescribeVolumes(
        HealthInput input,
        Func<CatalogView, CatalogVolume, bool> isAffected
    )
    {
        CatalogView view = new(input.Map, input.State.Volumes);
        IEnumerable<CatalogVolume> affected = view
            .Catalog.Pools.Values.SelectMany(static pool => pool.Volumes.Values)
            .Where(volume => volume.Record.Trash is null && isAffected(view, volume));
        string[] paths = [.. affected.Take(MaxNamedVolumes + 1).Select(volume => view.GetPath(volume))];
        if (paths.Length > 0)
        {
            string names = string.Join(", ", paths.Take(MaxNamedVolumes).Order(StringComparer.Ordinal));
            yield return $"affected volumes: {names}{(paths.Length > MaxNamedVolumes ? " and more" : "")}";
        }

        yield return "'cairn loss ls' lists the affected volumes, snapshots, buckets and objects";
    }

    private static Finding Describe(HealthInput input, LossRecord loss)
    {
        string what = loss.Kind switch
        {
            LossKind.AllObjects => "all of its objects",
            LossKind.RecentWrites => "its latest writes",
            LossKind.DeletedObjects => DescribeObjects(loss),
            _ => $"the latest writes to {DescribeObjects(loss)}",
        };

        // A pool can be missing from a recovered map without having been removed.
        string pool = input.Map.Pools.GetValueOrDefault(loss.Pg.Pool)?.Name ?? $"{loss.Pg.Pool}";
        return new Finding(HealthSubjectKind.Pg, $"{loss.Pg}", $"pg {loss.Pg} of pool '{pool}' lost {what}");
    }

    private static string DescribeObjects(LossRecord loss)
    {
        string count = loss.HasUnlistedObjects ? $"more than {loss.Objects.Length}" : $"{loss.Objects.Length}";
        string examples = string.Join(", ", loss.Objects.Take(MaxNamedObjects).Select(static lost => $"'{lost}'"));
        return examples.Length == 0 ? $"{count} object(s)" : $"{count} object(s), including {examples}";
    }
}
