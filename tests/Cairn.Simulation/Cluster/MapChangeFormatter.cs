using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Simulation.Cluster;

/// <summary>Formats the changes in one epoch for the trace.</summary>
public static class MapChangeFormatter
{
    public static string Format(OsdMap before, OsdMap next)
    {
        List<string> changes = [];
        AddOsdChanges(changes, before, next);
        AddPgTempChanges(changes, before, next);
        AddPoolChanges(changes, before, next);
        if (before.Flags != next.Flags)
        {
            changes.Add($"flags {next.Flags}");
        }

        return $"{next.Epoch}: {string.Join("; ", changes)}";
    }

    private static void AddOsdChanges(List<string> changes, OsdMap before, OsdMap next)
    {
        for (int i = 0; i < next.Osds.Length; i++)
        {
            OsdState? previous = before.GetOsd(new OsdId(i));
            OsdState? osd = next.Osds[i];
            if (osd is null || Equals(previous, osd))
            {
                continue;
            }

            string upOrDown = osd.Up ? "up" : "down";
            string outSuffix = osd.In ? "" : " out";
            changes.Add($"osd.{i} {upOrDown}{outSuffix} from {osd.UpFrom.Value} thru {osd.UpThru.Value}");
        }
    }

    private static void AddPgTempChanges(List<string> changes, OsdMap before, OsdMap next)
    {
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in next.PgTemp.Except(before.PgTemp))
        {
            string osds = string.Join(',', acting.Select(static osd => osd.Value));
            changes.Add($"pg_temp {pg} [{osds}]");
        }

        foreach (PgId pg in before.PgTemp.Keys.Except(next.PgTemp.Keys))
        {
            changes.Add($"pg_temp {pg} removed");
        }
    }

    private static void AddPoolChanges(List<string> changes, OsdMap before, OsdMap next)
    {
        foreach (Pool pool in next.Pools.Values.Except(before.Pools.Values))
        {
            changes.Add($"pool {pool.Id} pg_num {pool.PgNum}/{pool.PgpNum} size {pool.Size}/{pool.MinSize}");
        }

        foreach (long poolId in before.Pools.Keys.Except(next.Pools.Keys))
        {
            changes.Add($"pool {poolId} deleted");
        }
    }
}
