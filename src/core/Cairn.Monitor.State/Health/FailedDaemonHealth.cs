using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Daemons that ended of themselves, said why, and have not come back: systemd gives up after some tries. An OSD stays here when it is out
/// and its data is elsewhere: its disk is still there to be seen to.
/// </summary>
/// <remarks>This corresponds to Ceph's <c>CEPHADM_FAILED_DAEMON</c>.</remarks>
internal static class FailedDaemonHealth
{
    public static void Check(HealthInput input, HealthChecks checks)
    {
        string[] failed = [.. input.LastWords.Where(w => IsGone(input, w.Key, w.Value)).Select(w => w.Key).Order(StringComparer.Ordinal)];
        checks.AddIfAny(
            "FAILED_DAEMON",
            HealthSeverity.HealthWarn,
            [.. failed.Select(name => Describe(name, input.LastWords[name]))],
            n => $"{n} failed daemon(s): {string.Join(", ", failed)}");
    }

    /// <summary>The command that shows a daemon's log, such as "journalctl -u cairn-osd@3".</summary>
    public static string Journal(string daemon) => $"journalctl -u {Unit(daemon)}";

    private static string Describe(string name, LastWord word)
    {
        string at = DateTimeOffset.FromUnixTimeMilliseconds(word.AtUnixMs).ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);
        string start = $"systemctl reset-failed {Unit(name)}; systemctl start {Unit(name)}";
        return $"{name} ended at {at} UTC: {word.Reason}. When that is mended, on its host: {start}";
    }

    private static string Unit(string daemon) => $"cairn-{daemon.Replace('.', '@')}";

    private static bool IsGone(HealthInput input, string name, LastWord word)
    {
        string id = name[(name.IndexOf('.', StringComparison.Ordinal) + 1)..];
        if (name.StartsWith("mon.", StringComparison.Ordinal))
        {
            return input.Monitors.Contains(id) && !input.MonitorsInQuorum.Contains(id);
        }

        OsdId osd = new(int.Parse(id, CultureInfo.InvariantCulture));
        return input.Map.Osd(osd) is { Up: false, Destroyed: false } state && word.Epoch >= state.UpFrom;
    }
}
