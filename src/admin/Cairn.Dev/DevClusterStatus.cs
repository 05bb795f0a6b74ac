using System.Text.Json.Serialization;

namespace Cairn.Dev;

/// <summary>Describes a dev cluster. Only the directory and the services apply to one that already exists.</summary>
/// <param name="Directory">The directory, or null for the default cluster.</param>
/// <param name="Monitors">1, 3 or 5.</param>
/// <param name="Osds">The number of OSDs. Each is placed on its own CRUSH host.</param>
/// <param name="Address">The IPv4 loopback address that the daemons listen on, or null for a random one.</param>
/// <param name="Settings">Options for the configuration file.</param>
/// <param name="S3">Whether to add an S3 gateway and a user for it.</param>
/// <param name="Web">Whether to add the web console.</param>
public sealed record DevClusterOptions(
    string? Directory = null,
    int Monitors = 3,
    int Osds = 4,
    string? Address = null,
    IEnumerable<KeyValuePair<string, string>>? Settings = null,
    bool S3 = false,
    bool Web = false
);

/// <summary>The processes of a dev cluster.</summary>
/// <param name="Conf">The path of its configuration file.</param>
public sealed record DevClusterStatus(string Directory, string Conf, Guid Fsid, IReadOnlyList<DevDaemonStatus> Daemons);

/// <summary>One daemon of a dev cluster.</summary>
/// <param name="Pid">0 if it is not running.</param>
/// <param name="Log">The path of its log.</param>
public sealed record DevDaemonStatus(
    string Name,
    int Pid,
    DevDaemonState State,
    double CpuSeconds,
    long ResidentBytes,
    string Log
);

/// <summary>The state of a daemon's process.</summary>
[JsonConverter(typeof(JsonStringEnumConverter<DevDaemonState>))]
public enum DevDaemonState
{
    /// <summary>It is running.</summary>
    [JsonStringEnumMemberName("running")]
    Running,

    /// <summary>It is suspended.</summary>
    [JsonStringEnumMemberName("frozen")]
    Frozen,

    /// <summary>It has exited.</summary>
    [JsonStringEnumMemberName("dead")]
    Dead,

    /// <summary>It has not been started.</summary>
    [JsonStringEnumMemberName("never started")]
    NeverStarted,
}
