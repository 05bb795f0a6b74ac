using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Pg.Info;

/// <summary>The statistics that the primary reports for its PG.</summary>
public sealed record PgStats
{
    public required PgId Pg { get; init; }

    public required OsdId ReportedBy { get; init; }

    /// <summary>The epoch of this report. Reports are ordered by epoch, then by sequence number, and the newest wins.</summary>
    public Epoch ReportedEpoch { get; init; }

    public ulong ReportedSequence { get; init; }

    /// <summary>The state as Ceph prints it: <c>active+clean</c>, <c>active+undersized+degraded</c>, <c>peering</c>, ...</summary>
    public required string State { get; init; }

    public ImmutableArray<OsdId> Up { get; init; } = [];

    public ImmutableArray<OsdId> Acting { get; init; } = [];

    public OsdId ActingPrimary { get; init; } = OsdId.Nobody;

    public Eversion LastUpdate { get; init; }

    public Eversion LogTail { get; init; }

    public int LogSize { get; init; }

    public long Objects { get; init; }

    public long Bytes { get; init; }

    /// <summary>The number of object copies that are missing or out of date.</summary>
    public long Degraded { get; init; }

    /// <summary>Copies that exist, but on an OSD that should not hold them.</summary>
    public long Misplaced { get; init; }

    /// <summary>Objects of which no reachable copy has the newest version.</summary>
    public long Unfound { get; init; }

    public Epoch Created { get; init; }

    /// <summary>The oldest epoch whose map the PG would need if all its copies stopped now.</summary>
    public Epoch LastEpochClean { get; init; }

    public long LastActiveUnixMs { get; init; }

    public long LastCleanUnixMs { get; init; }

    public long LastScrubUnixMs { get; init; }

    public long LastDeepScrubUnixMs { get; init; }

    /// <summary>Bad copies that scrubs found and nobody repaired since.</summary>
    public int ScrubErrors { get; init; }

    /// <summary>The bad copies per OSD, as far as known, sorted by OSD.</summary>
    public ImmutableArray<KeyValuePair<OsdId, int>> ScrubErrorsByOsd { get; init; } = [];

    /// <summary>Members of the acting set that have every object. Sorted.</summary>
    public ImmutableArray<OsdId> WholeCopies { get; init; } = [];

    /// <summary>
    /// Objects of namespaces that began to go up to this epoch are gone, and what only snapshots showed that were removed up to it.
    /// </summary>
    public Epoch ClearedThrough { get; init; }

    /// <summary>Client operations that wait inside the PG.</summary>
    public int WaitingOps { get; init; }

    /// <summary>OSDs that peering waits for, for <c>pg query</c> and health.</summary>
    public ImmutableArray<OsdId> BlockedBy { get; init; } = [];

    public long ReadOps { get; init; }

    public long WriteOps { get; init; }

    public long ReadBytes { get; init; }

    public long WriteBytes { get; init; }

    public long RecoveredObjects { get; init; }

    public long RecoveredBytes { get; init; }
}
