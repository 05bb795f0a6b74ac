using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Pg;
using Cairn.Pg.Info;

namespace Cairn.Osd.Reports;

/// <summary>Converts PG statistics to the monitors' wire format.</summary>
internal static class PgStatsExtensions
{
    /// <summary>Copies a PG's statistics into the message that reports them to the monitors.</summary>
    public static PgStat ToWire(this PgStats stats, int poolSize)
    {
        var wire = new PgStat
        {
            Pool = stats.Pg.Pool,
            Seed = stats.Pg.Seed,
            State = stats.State,
            ReportedEpoch = stats.ReportedEpoch.Value,
            ReportedSequence = stats.ReportedSequence,
            UpPrimary = stats.Up.FirstOrDefault(static o => o.IsValid, OsdId.NoPrimary).Value,
            ActingPrimary = stats.ActingPrimary.Value,
            LastUpdateEpoch = stats.LastUpdate.Epoch.Value,
            LastUpdateVersion = stats.LastUpdate.Version,
            LastEpochClean = stats.LastEpochClean.Value,
            LogEntries = (ulong)stats.LogSize,
            CreatedEpoch = stats.Created.Value,
            Objects = (ulong)stats.Objects,
            Bytes = (ulong)(stats.Bytes + stats.SnapshotBytes + stats.MetadataBytes),
            MetadataBytes = (ulong)stats.MetadataBytes,
            SnapshotBytes = (ulong)stats.SnapshotBytes,
            ObjectsDegraded = (ulong)stats.Degraded,
            ObjectsMisplaced = (ulong)stats.Misplaced,
            ObjectsUnfound = (ulong)stats.Unfound,
            PendingLoss = stats.PendingLoss,
            ObjectCopies = (ulong)(stats.Objects * poolSize),
            ScrubErrors = (ulong)stats.ScrubErrors,
            UnrepairableScrubErrors = (ulong)stats.UnrepairableScrubErrors,
            LastScrubUnixMs = stats.LastScrubUnixMs,
            LastDeepScrubUnixMs = stats.LastDeepScrubUnixMs,
            ReadOps = (ulong)stats.ReadOps,
            ReadBytes = (ulong)stats.ReadBytes,
            WriteOps = (ulong)stats.WriteOps,
            WriteBytes = (ulong)stats.WriteBytes,
            RecoveredObjects = (ulong)stats.RecoveredObjects,
            RecoveredBytes = (ulong)stats.RecoveredBytes,
            LastActiveUnixMs = stats.LastActiveUnixMs,
            LastCleanUnixMs = stats.LastCleanUnixMs,

            // A PG tracks one epoch for both kinds of removal.
            NamespacesRemovedThrough = stats.TrimmedThrough.Value,
            SnapshotsTrimmedThrough = stats.TrimmedThrough.Value,
        };

        wire.Up.AddRange(stats.Up.Select(static osd => osd.Value));
        wire.Acting.AddRange(stats.Acting.Select(static osd => osd.Value));
        wire.PossibleHolders.AddRange(stats.PossibleHolders.Select(static osd => osd.Value));
        wire.CompleteReplicas.AddRange(stats.CompleteReplicas.Select(static osd => osd.Value));
        wire.BlockedBy.AddRange(stats.BlockedBy.Select(static osd => osd.Value));
        wire.MissingShards.Add(stats.MissingShards.ToDictionary(static p => p.Shard.Value, static p => p.Osd.Value));
        foreach ((OsdId osd, int errors) in stats.ScrubErrorsByOsd)
        {
            wire.ScrubErrorsByOsd.Add(new ScrubErrorCount { Osd = osd.Value, Errors = (uint)errors });
        }

        return wire;
    }
}
