using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Safety;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The steps that are taken on the host of one daemon.</summary>
/// <param name="Daemon">A name such as "osd.3" or "mon.a".</param>
/// <param name="Unit">The daemon's systemd unit.</param>
/// <param name="Host">Empty if the host is unknown.</param>
internal sealed record DaemonSteps(string Daemon, string Unit, string Host)
{
    private string Place => Host.Length > 0 ? $"On {Host}" : $"On the host of {Daemon}";

    public static DaemonSteps ForOsd(OsdMap map, OsdId osd)
    {
        string host = OsdHostResolver.GetCrushHosts(map, [osd]).FirstOrDefault("");
        return new DaemonSteps($"{osd}", $"cairn-osd@{osd.Value}", host);
    }

    /// <param name="daemon">A name such as "mon.a".</param>
    public static DaemonSteps ForMonitor(HealthInput input, string daemon)
    {
        string name = daemon["mon.".Length..];
        string host = input.MonitorStats.GetValueOrDefault(name)?.Host ?? "";
        return new DaemonSteps(daemon, $"cairn-mon@{name}", host);
    }

    /// <param name="instruction">A clause that starts with a verb in lower case.</param>
    public RemedyStep Create(HostAction action, string instruction, string shellCommand = "") =>
        Perform(action, $"{Place}, {instruction}", shellCommand, Daemon, Host);

    public RemedyStep ReadLog() =>
        Create(HostAction.Inspect, "find the cause in the log, and correct it", $"journalctl -u {Unit}");

    /// <summary>After a few failures, systemd refuses to start a unit until it has been reset.</summary>
    public RemedyStep Start() =>
        Create(HostAction.StartDaemon, $"start {Daemon}", $"systemctl reset-failed {Unit}; systemctl restart {Unit}");

    public RemedyStep Stop() => Create(HostAction.StopDaemon, $"stop {Daemon}", $"systemctl stop {Unit}");

    public RemedyStep Restart() => Create(HostAction.RestartDaemon, $"restart {Daemon}", $"systemctl restart {Unit}");
}
