using System.Text.Json.Serialization;
using Cairn.Linux;

namespace Cairn.Dev;

/// <summary>
/// One daemon of a dev cluster. The pid and the start time together identify its process, because a pid alone may have
/// been reused.
/// </summary>
internal sealed record DevDaemon
{
    public required string Name { get; init; }

    /// <summary>The process ID, or 0 if the daemon has not been started.</summary>
    public int Pid { get; init; }

    /// <summary>The start time of the process, in clock ticks since boot (field 22 of /proc/PID/stat).</summary>
    public ulong StartTicks { get; init; }

    [JsonIgnore]
    public bool IsMonitor => Name.StartsWith("mon.", StringComparison.Ordinal);

    [JsonIgnore]
    public bool IsService => Name is DevServices.S3 or DevServices.Web;

    /// <summary>The part of the name after the dot, such as "a" or "3".</summary>
    [JsonIgnore]
    public string Id => Name[(Name.IndexOf('.', StringComparison.Ordinal) + 1)..];

    [JsonIgnore]
    public bool IsAlive => ProcessStat.Read(Pid) is { IsRunning: true } process && process.StartTicks == StartTicks;

    /// <summary>Sends a signal if the daemon is running, and returns whether it was sent.</summary>
    public bool SendSignal(int signal) => IsAlive && Libc.kill(Pid, signal) == 0;
}
