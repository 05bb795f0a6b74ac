using System.Text.Json.Serialization;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Osds;

/// <summary>The utilization of each OSD, and the totals.</summary>
public sealed record OsdUsageReport(
    IReadOnlyList<OsdUsage> Osds,
    ulong CapacityBytes,
    ulong UsedBytes,
    ulong AvailableBytes
)
{
    internal static OsdUsageReport From(DfReply reply) =>
        new([.. reply.Osds.Select(ToUsage)], reply.CapacityBytes, reply.UsedBytes, reply.AvailableBytes);

    private static OsdUsage ToUsage(DfReply.Types.Osd osd)
    {
        OsdStat stat = osd.Stat ?? new OsdStat();
        return new OsdUsage(
            osd.Osd_,
            osd.Up ? OsdStatus.Up : OsdStatus.Down,
            osd.In,
            Full: osd.Up && stat.Full,
            osd.CrushWeight,
            osd.Reweight,
            stat.CapacityBytes,
            stat.UsedBytes,
            stat.StoredBytes,
            stat.AvailableBytes,
            osd.Pgs
        )
        {
            InMaintenance = osd.InMaintenance,
            ReadErrors = stat.ReadErrors,
            CommitLatencyMs = stat.CommitLatencyUs / 1000.0,
        };
    }
}

/// <summary>The utilization of one OSD. Its sizes are 0 until it has reported.</summary>
/// <param name="Full">Whether it refuses writes. It does so until it is clearly below the full ratio again.</param>
/// <param name="StoredBytes">The size of its objects, without metadata and garbage.</param>
public sealed record OsdUsage(
    int Id,
    OsdStatus Status,
    bool In,
    bool Full,
    double CrushWeight,
    double Reweight,
    ulong CapacityBytes,
    ulong UsedBytes,
    ulong StoredBytes,
    ulong AvailableBytes,
    uint Pgs
)
{
    /// <summary>Whether its host is in maintenance mode.</summary>
    [JsonIgnore]
    public bool InMaintenance { get; init; }

    /// <summary>See <see cref="OsdLatency.ReadErrors"/>.</summary>
    [JsonIgnore]
    public ulong ReadErrors { get; init; }

    /// <summary>See <see cref="OsdLatency.CommitLatencyMs"/>.</summary>
    [JsonIgnore]
    public double CommitLatencyMs { get; init; }
}

/// <summary>The latencies of each OSD, for finding a slow disk or network link.</summary>
public sealed record OsdLatencyReport(IReadOnlyList<OsdLatency> Osds)
{
    internal static OsdLatencyReport From(DfReply reply) => new([.. reply.Osds.Select(ToLatency)]);

    private static OsdLatency ToLatency(DfReply.Types.Osd osd)
    {
        OsdStat stat = osd.Stat ?? new OsdStat();
        return new OsdLatency(
            osd.Osd_,
            osd.DeviceClass,
            stat.CommitLatencyUs / 1000.0,
            stat.ReadLatencyUs / 1000.0,
            stat.SustainedCommitLatencyUs / 1000.0,
            stat.SustainedReadLatencyUs / 1000.0,
            stat.SlowestHeartbeatMs,
            stat.ReadErrors,
            stat.Version,
            osd.Up ? OsdStatus.Up : OsdStatus.Down,
            stat.DiskIo
        );
    }
}

/// <summary>The latencies of one OSD.</summary>
/// <param name="CommitLatencyMs">
/// The median over the last few seconds, or 0 if the disk was idle. Reads are measured the same way.
/// </param>
/// <param name="SustainedCommitLatencyMs">
/// The 25th percentile over the last few minutes, or 0 if it is not known yet.
/// </param>
/// <param name="DiskIo">The kernel interface that the OSD uses for its disk.</param>
public sealed record OsdLatency(
    int Id,
    string DeviceClass,
    double CommitLatencyMs,
    double ReadLatencyMs,
    double SustainedCommitLatencyMs,
    double SustainedReadLatencyMs,
    ulong SlowestHeartbeatMs,
    ulong ReadErrors,
    string Version,
    OsdStatus Status,
    string DiskIo
);

/// <summary>The client operations in flight on an OSD, oldest first.</summary>
/// <param name="ComplaintMs">The age at which an operation counts as slow.</param>
public sealed record OsdOps(ulong ComplaintMs, IReadOnlyList<InFlightOp> Ops);

/// <summary>A client operation that has not completed.</summary>
public sealed record InFlightOp(
    string Request,
    string Pgid,
    string Object,
    string Steps,
    string Client,
    string State,
    ulong AgeMs,
    bool Slow
);

/// <summary>The most recent slow operations of an OSD and the slowest since it started, slowest first.</summary>
/// <param name="ThresholdMs">The duration from which operations are recorded.</param>
public sealed record HistoricOps(ulong ThresholdMs, IReadOnlyList<HistoricOp> Ops);

/// <summary>A slow client operation that has completed.</summary>
/// <param name="QueuedMs">
/// The part of <paramref name="TookMs"/> that the operation spent queued before its PG started it.
/// </param>
public sealed record HistoricOp(
    long ArrivedUnixMs,
    ulong TookMs,
    ulong QueuedMs,
    string Request,
    string Client,
    string Pgid,
    string Object,
    string Steps,
    string Outcome
);
