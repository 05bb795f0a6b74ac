using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Objects;
using Cairn.Pg.Inputs;

namespace Cairn.Simulation.Cluster;

/// <summary>The requests that <c>cairn</c> sends to the primary of a PG. They arrive at once.</summary>
internal sealed class SimPgAdmin(SimCluster simCluster)
{
    /// <summary>Creates the command that records unfound objects with the monitors, before they are given up.</summary>
    public static Command CreateUnfoundRecord(PgId pg, ObjectId[] unfound, bool deletes)
    {
        var record = new LossRecordUnfound
        {
            Pg = $"{pg}",
            Delete = deletes,
            Count = (ulong)unfound.Length,
            Objects = { unfound.Select(static id => new LostObject(id.Namespace, id.Name).ToWire()) },
        };
        return new Command { LossRecordUnfound = record };
    }

    /// <summary>Lists the unfound objects of a PG, as <c>cairn pg query</c> does.</summary>
    public ObjectId[] ListUnfound(PgId pg) => [.. FindPrimary(pg)?.Group.Unfound ?? []];

    /// <summary>Has the primary delete or revert the unfound objects, whose loss has been recorded.</summary>
    /// <returns>False if the OSD refuses, because further objects have become unfound.</returns>
    public bool MarkUnfoundLost(PgId pg, int recordedObjects, bool deletes)
    {
        if (ListUnfound(pg).Length > recordedObjects)
        {
            return false;
        }

        SendToPrimary(pg, new MarkUnfoundLost(deletes));
        return true;
    }

    public void SendToPrimary(PgId pg, AdminCommand command)
    {
        PgHost? primary = FindPrimary(pg);
        if (primary is not null)
        {
            GetPrimaryProcess(pg)!.Post(primary.Group.Id, command);
        }
    }

    public PgHost? FindPrimary(PgId pg) =>
        GetPrimaryProcess(pg)?.Pgs.FirstOrDefault(host => host.Group.Id.WithoutShard == pg && host.Group.IsPrimary);

    private SimOsdProcess? GetPrimaryProcess(PgId pg)
    {
        OsdId primary = simCluster.PlacementCache.Map(simCluster.Monitor.Map, pg).ActingPrimary;
        return primary.IsValid ? simCluster.Osds[primary.Value].Process : null;
    }
}
