using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>The state of one OSD in the map.</summary>
public sealed record OsdState
{
    /// <summary>The 16.16 override weight of an OSD that is fully in.</summary>
    public const uint FullWeight = 0x10000;

    public required Guid Uuid { get; init; }

    public bool Up { get; init; }

    /// <summary>
    /// Whether the OSD was created but has never booted, in which case it cannot hold any needed data.
    /// </summary>
    public bool New { get; init; } = true;

    /// <summary>
    /// Whether the OSD was marked out automatically by the monitors. If so, it is marked in again when it boots.
    /// </summary>
    public bool AutoOut { get; init; }

    public bool Destroyed { get; init; }

    /// <summary>The reweight in 16.16 fixed point: 0 is out, and <see cref="FullWeight"/> is fully in.</summary>
    public uint Weight { get; init; }

    /// <summary>The primary affinity in 16.16 fixed point, at most <see cref="FullWeight"/>.</summary>
    public uint PrimaryAffinity { get; init; } = FullWeight;

    public Epoch UpFrom { get; init; }

    public Epoch UpThru { get; init; }

    public Epoch DownAt { get; init; }

    /// <summary>What keeps the OSD from booting, or null. An OSD that is up has no hold.</summary>
    public OsdHold? Hold { get; init; }

    /// <summary>Whether the OSD has tried to boot since it was marked down, but could not reach its witnesses.</summary>
    public bool IsKeptDown => Hold is { IsConfirmed: true };

    public SlowDiskState SlowDisk { get; init; }

    public bool IsSlow => SlowDisk != SlowDiskState.None;

    /// <summary>Whether the OSD may be running although it is down, because of a broken link or a slow disk.</summary>
    public bool IsHeld => IsKeptDown || SlowDisk == SlowDiskState.Held;

    public Epoch LostAt { get; init; }

    /// <summary>Whether an administrator has given up the OSD's data, and the OSD has not started again since.</summary>
    public bool IsMarkedLost => LostAt > UpFrom;

    /// <summary>
    /// The epoch in which the OSD's current disk was added. Data that the same ID stored on an earlier disk no longer
    /// exists.
    /// </summary>
    public Epoch CreatedIn { get; init; }

    /// <summary>
    /// The start of the last interval at whose end the OSD was known to be clean (stopped after a flush). Equivalent to
    /// Ceph's <c>last_clean_begin</c>.
    /// </summary>
    public Epoch LastCleanBegin { get; init; }

    public Epoch LastCleanEnd { get; init; }

    /// <summary>The host:port of the data plane, shared by clients and OSDs.</summary>
    public string DataAddress { get; init; } = "";

    /// <summary>
    /// The host:port of the data plane on the cluster network, used for heartbeats and all other traffic between OSDs.
    /// Without a cluster network, it equals <see cref="DataAddress"/>.
    /// </summary>
    public string HeartbeatAddress { get; init; } = "";

    /// <summary>The host:port of the OSD's gRPC services.</summary>
    public string AdminAddress { get; init; } = "";

    public bool In => Weight > 0;
}
