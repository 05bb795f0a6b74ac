using System.Text.Json.Serialization;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Admin.Pgs;

/// <summary>The statistics of a PG, as its primary last reported them.</summary>
/// <param name="State">The state for display, such as "active+clean". Programs use <see cref="States"/>.</param>
/// <param name="Version">The version of its last update.</param>
/// <param name="BlockedBy">The OSDs that peering is waiting for.</param>
public sealed record PgReport(
    string Pgid,
    string State,
    ulong Objects,
    ulong Bytes,
    ulong Degraded,
    ulong Misplaced,
    ulong Unfound,
    string Version,
    uint ReportedEpoch,
    int[] Up,
    int UpPrimary,
    int[] Acting,
    int ActingPrimary,
    uint LastEpochClean,
    ulong LogEntries,
    ulong ScrubErrors,
    long LastScrubUnixMs,
    long LastDeepScrubUnixMs,
    int[] BlockedBy,
    ulong RecoveredBytes
)
{
    /// <summary>The components of the state.</summary>
    [JsonIgnore]
    public PgStates States => PgStateNames.Parse(State);

    internal static PgReport From(PgStat stat) =>
        new(
            $"{new PgId(stat.Pool, stat.Seed)}",
            stat.State.Length > 0 ? stat.State : "unknown",
            stat.Objects,
            stat.Bytes,
            stat.ObjectsDegraded,
            stat.ObjectsMisplaced,
            stat.ObjectsUnfound,
            $"{stat.LastUpdateEpoch}'{stat.LastUpdateVersion}",
            stat.ReportedEpoch,
            [.. stat.Up],
            stat.UpPrimary,
            [.. stat.Acting],
            stat.ActingPrimary,
            stat.LastEpochClean,
            stat.LogEntries,
            stat.ScrubErrors,
            stat.LastScrubUnixMs,
            stat.LastDeepScrubUnixMs,
            [.. stat.BlockedBy],
            stat.RecoveredBytes
        );
}

/// <summary>The OSDs that a PG maps to in an epoch. A primary is -1 if there is none.</summary>
public record PgPlacement(uint Epoch, string Pgid, int[] Up, int UpPrimary, int[] Acting, int ActingPrimary)
{
    internal static PgPlacement From(OsdMap map, PgId pg)
    {
        PgMapping mapping = map.MapPg(pg);
        return new(
            map.Epoch.Value,
            $"{pg}",
            [.. mapping.Up.Select(static o => o.Value)],
            mapping.UpPrimary.Value,
            [.. mapping.Acting.Select(static o => o.Value)],
            mapping.ActingPrimary.Value
        );
    }
}

/// <summary>The PG and the OSDs that an object maps to.</summary>
public sealed record ObjectPlacement(
    uint Epoch,
    string Pool,
    long PoolId,
    string ObjName,
    string Pgid,
    int[] Up,
    int UpPrimary,
    int[] Acting,
    int ActingPrimary
) : PgPlacement(Epoch, Pgid, Up, UpPrimary, Acting, ActingPrimary);

/// <summary>The inconsistent replicas of a PG that its primary can identify.</summary>
/// <param name="Errors">The number of known bad copies, including those of objects that are not listed.</param>
public sealed record InconsistentPg(string Pgid, uint Errors, IReadOnlyList<InconsistentObjectInfo> Objects);

/// <summary>An object whose replicas differ.</summary>
/// <param name="GoodOsd">
/// The OSD with the authoritative copy. Null if no copy is good, so that none can be repaired.
/// </param>
public sealed record InconsistentObjectInfo(
    string Namespace,
    string Name,
    string Version,
    int? GoodOsd,
    IReadOnlyList<BadReplica> Copies
);

/// <summary>A replica that differs from the authoritative copy.</summary>
public sealed record BadReplica(int Osd, IReadOnlyList<string> Errors);

/// <summary>The result of scrubbing PGs.</summary>
/// <param name="Inconsistent">The PGs that have errors.</param>
public sealed record ScrubResult(bool Deep, int Pgs, IReadOnlyList<string> Inconsistent, ulong Errors, double Seconds);

/// <summary>How thorough a scrub is.</summary>
public enum ScrubDepth
{
    /// <summary>Compares sizes and attributes.</summary>
    Shallow,

    /// <summary>Also reads and verifies all data.</summary>
    Deep,

    /// <summary>Also repairs inconsistent replicas from the authoritative copy.</summary>
    Repair,
}
