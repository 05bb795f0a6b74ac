using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Info;

/// <summary>The statistics that the primary reports for its PG.</summary>
public sealed record PgStats
{
    public required PgId Pg { get; init; }

    public required OsdId ReportedBy { get; init; }

    /// <summary>
    /// The epoch of this report. Reports are ordered by epoch, then by sequence number, and the newest wins.
    /// </summary>
    public Epoch ReportedEpoch { get; init; }

    public ulong ReportedSequence { get; init; }

    /// <summary>
    /// The state as Ceph prints it: <c>active+clean</c>, <c>active+undersized+degraded</c>, <c>peering</c>, ...
    /// </summary>
    public required string State { get; init; }

    public ImmutableArray<OsdId> Up { get; init; } = [];

    public ImmutableArray<OsdId> Acting { get; init; } = [];

    public OsdId ActingPrimary { get; init; } = OsdId.NoPrimary;

    public Eversion LastUpdate { get; init; }

    public Eversion LogTail { get; init; }

    public int LogSize { get; init; }

    public long Objects { get; init; }

    /// <summary>The total size of the objects' heads.</summary>
    public long Bytes { get; init; }

    /// <summary>The size of the data that only snapshot clones reference, according to the primary's store.</summary>
    public long SnapshotBytes { get; init; }

    /// <summary>
    /// The size of the names, xattrs and omaps of the objects and their clones, in the primary's store.
    /// </summary>
    public long MetadataBytes { get; init; }

    /// <summary>The number of object copies that are missing or out of date.</summary>
    public long Degraded { get; init; }

    /// <summary>The number of object copies that are stored on an OSD that should not have them.</summary>
    public long Misplaced { get; init; }

    /// <summary>The number of objects whose newest version is not on any reachable OSD.</summary>
    public long Unfound { get; init; }

    public Epoch Created { get; init; }

    /// <summary>The oldest epoch whose map the PG would need if all its OSDs stopped now.</summary>
    public Epoch LastEpochClean { get; init; }

    public long LastActiveUnixMs { get; init; }

    public long LastCleanUnixMs { get; init; }

    public long LastScrubUnixMs { get; init; }

    public long LastDeepScrubUnixMs { get; init; }

    /// <summary>The number of inconsistent copies that scrubs have found and that have not been repaired.</summary>
    public int ScrubErrors { get; init; }

    /// <summary>The part of <see cref="ScrubErrors"/> that a repair is known to be unable to resolve.</summary>
    public int UnrepairableScrubErrors { get; init; }

    /// <summary>The number of inconsistent copies per OSD, where known, sorted by OSD.</summary>
    public ImmutableArray<KeyValuePair<OsdId, int>> ScrubErrorsByOsd { get; init; } = [];

    /// <summary>The members of the acting set that have every object, sorted.</summary>
    public ImmutableArray<OsdId> CompleteReplicas { get; init; } = [];

    /// <summary>
    /// The epoch up to which trimming is complete: namespaces whose deletion began by this epoch are purged, and the
    /// clones of snapshots removed by this epoch are trimmed.
    /// </summary>
    public Epoch TrimmedThrough { get; init; }

    /// <summary>The number of client operations that are waiting in the PG.</summary>
    public int WaitingOps { get; init; }

    /// <summary>For a PG that may lack data, its members since it was last clean. Empty if they are unknown.</summary>
    public ImmutableArray<OsdId> PossibleHolders { get; init; } = [];

    /// <summary>The OSDs that block peering, for <c>pg query</c> and health checks.</summary>
    public ImmutableArray<OsdId> BlockedBy { get; init; } = [];

    /// <summary>
    /// The shards that keep an erasure-coded PG from peering, each with the OSD that last had it, if that is known.
    /// </summary>
    public ImmutableArray<PeerId> MissingShards { get; init; } = [];

    /// <summary>The loss that must be accepted before an incomplete PG can continue with the OSDs that are up.</summary>
    public LossKind PendingLoss { get; init; }

    public long ReadOps { get; init; }

    public long WriteOps { get; init; }

    public long ReadBytes { get; init; }

    public long WriteBytes { get; init; }

    public long RecoveredObjects { get; init; }

    public long RecoveredBytes { get; init; }
}
