using System.Collections.Immutable;

namespace Cairn.Maps;

/// <summary>What the map knows of one OSD.</summary>
public sealed record OsdState
{
    /// <summary>The 16.16 override weight of an OSD that is fully in.</summary>
    public const uint FullWeight = 0x10000;

    public required Guid Uuid { get; init; }

    public bool Up { get; init; }

    /// <summary>Whether the OSD was created but has never booted, so that it can't hold data that is needed.</summary>
    public bool New { get; init; } = true;

    /// <summary>Whether the monitors, not an admin, marked the OSD out. If so, it is marked in again when it boots.</summary>
    public bool AutoOut { get; init; }

    public bool Destroyed { get; init; }

    /// <summary>Reweight, 16.16: 0 is out, <see cref="FullWeight"/> fully in.</summary>
    public uint Weight { get; init; }

    /// <summary>16.16, at most <see cref="FullWeight"/>.</summary>
    public uint PrimaryAffinity { get; init; } = FullWeight;

    public Epoch UpFrom { get; init; }

    public Epoch UpThru { get; init; }

    public Epoch DownAt { get; init; }

    public Epoch LostAt { get; init; }

    /// <summary>The epoch in which the OSD's current disk was added. Data that the same id held on an earlier disk is gone.</summary>
    public Epoch CreatedIn { get; init; }

    /// <summary>
    /// Start of the last interval at whose end the OSD was known clean (stopped after a flush); as Ceph's <c>last_clean_begin</c>.
    /// </summary>
    public Epoch LastCleanBegin { get; init; }

    public Epoch LastCleanEnd { get; init; }

    /// <summary>host:port of the data plane for clients and OSDs (one port for both).</summary>
    public string DataAddress { get; init; } = "";

    /// <summary>
    /// host:port of the data plane on the cluster network, for heartbeats and all else that other OSDs send. Without such a network it is
    /// <see cref="DataAddress"/>.
    /// </summary>
    public string HeartbeatAddress { get; init; } = "";

    /// <summary>host:port of its gRPC services.</summary>
    public string AdminAddress { get; init; } = "";

    public bool In => Weight > 0;
}
