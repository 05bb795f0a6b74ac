using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Provisioning.Disks;
using Cairn.Provisioning.Hosts;

namespace Cairn.Provisioning;

/// <summary>What was observed on a host while it was locked.</summary>
public sealed record HostState
{
    public required string ConfigPath { get; init; }

    public required string KeyDirectory { get; init; }

    /// <summary>A random UUID for a new OSD or cluster. It differs in each observation.</summary>
    public required Guid NewUuid { get; init; }

    /// <summary>The configuration file, or null if there is none.</summary>
    public ConfigText? Config { get; init; }

    /// <summary>The cluster's newest map, which the leader has confirmed. It is null unless a plan asks for it.</summary>
    public OsdMap? Map { get; init; }

    /// <summary>The states of all PGs. They are null unless a plan that has the map asks for them.</summary>
    public IReadOnlyList<PgStat>? Pgs { get; init; }

    /// <summary>The names of the files in the key directory, or null if that does not exist.</summary>
    public ImmutableArray<string>? KeyFiles { get; init; }

    /// <summary>The IP addresses of the host, except for loopback and link-local ones.</summary>
    public ImmutableArray<string> Addresses { get; init; } = [];

    /// <summary>The IP address from which the host reaches the monitors, if it has a route to them.</summary>
    public string? AddressTowardMonitors { get; init; }

    /// <summary>
    /// The disks that the goal and the intents name, by those names. All other disks follow if the goal needs them, or
    /// if there is an intent.
    /// </summary>
    public ImmutableArray<HostDisk> Disks { get; init; } = [];

    public ImmutableArray<OsdIntent> Intents { get; init; } = [];

    public ImmutableArray<int> RunningOsds { get; init; } = [];

    /// <summary>Whether cryptsetup and dmsetup are installed.</summary>
    public bool CanEncrypt { get; init; }

    public ImmutableArray<MonitorData> MonitorDirectories { get; init; } = [];

    /// <summary>The monitors that start at boot.</summary>
    public ImmutableArray<string> EnabledMonitors { get; init; } = [];

    /// <summary>The ID of the cluster that this host has begun to create.</summary>
    public Guid? ClusterIntent { get; init; }

    /// <summary>The result of the last token that this host has redeemed.</summary>
    public JoinRecord? Join { get; init; }

    internal Guid Fsid => Config?.Fsid ?? Guid.Empty;

    internal HostDisk GetDisk(string path) => Disks.First(disk => disk.Path == path);

    /// <summary>Returns the OSD that a disk belongs to, if that OSD was created for this host's cluster.</summary>
    internal DiskOwner? GetOwner(HostDisk disk) => disk.Contents.Owner?.Fsid == Fsid ? disk.Contents.Owner : null;

    /// <summary>Returns the intent of the OSD that a disk belongs to.</summary>
    internal OsdIntent? FindIntent(HostDisk disk) => Intents.FirstOrDefault(i => i.Uuid == GetOwner(disk)?.Uuid);

    internal bool HasKey(string name) => KeyFiles?.Contains($"{name}.key") == true;
}

/// <summary>The data directory of a monitor.</summary>
/// <param name="Fsid">Its cluster, or null if the directory is incomplete.</param>
public sealed record MonitorData(string Name, string Path, Guid? Fsid);
