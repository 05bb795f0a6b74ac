using System.Globalization;
using System.Net;
using System.Text;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Admin.Dev;

/// <summary>
/// Writes the configuration file of a dev cluster. It has the same format as a production cluster's, with loopback
/// addresses.
/// </summary>
internal static class DevConfigWriter
{
    /// <summary>
    /// Below the ephemeral range (32768 and up), so that no outgoing connection can take a monitor's port.
    /// </summary>
    private const int FirstMonitorPort = 23300;

    /// <summary>
    /// Picks one of the 16 million addresses of 127.0.0.0/8. With an address of its own, a cluster can use fixed ports,
    /// and no other cluster can take the port of a daemon that is down.
    /// </summary>
    public static IPAddress PickRandomLoopbackAddress() =>
        new([127, (byte)Random.Shared.Next(1, 255), (byte)Random.Shared.Next(256), (byte)Random.Shared.Next(1, 255)]);

    public static void Write(
        DevCluster cluster,
        IPAddress address,
        IReadOnlyList<KeyValuePair<string, string>> settings
    )
    {
        DevDaemon[] monitors = [.. cluster.Monitors];
        KeyValuePair<string, string>[] defaults =
        [
            new("osd_addr", $"{address}:0"),
            new("osd_admin_addr", $"{address}:0"),
        ];
        StringBuilder conf = new();
        void AppendLine(string text) => conf.Append(CultureInfo.InvariantCulture, $"{text}\n");

        AppendLine("# Development cluster, created by `cairn dev up`.");
        AppendLine("[global]");
        AppendLine($"fsid = {cluster.Fsid}");
        AppendLine($"mon_host = {string.Join(',', monitors.Select(m => $"{address}:{GetMonitorPort(m)}"))}");
        foreach (
            (string name, string value) in defaults.ExceptBy(settings.Select(s => s.Key), d => d.Key).Concat(settings)
        )
        {
            AppendLine($"{name} = {value}");
        }

        foreach (DevDaemon monitor in monitors)
        {
            AppendLine($"\n[{monitor.Name}]");
            AppendLine($"mon_addr = {address}:{GetMonitorPort(monitor)}");
            AppendLine($"mon_raft_addr = {address}:{GetMonitorPort(monitor) + 1}");
        }

        foreach (DevDaemon osd in cluster.Osds)
        {
            conf.Append(FormatOsdSection(osd));
        }

        File.WriteAllText(cluster.ConfPath, conf.ToString());
    }

    /// <summary>Adds a monitor to the configuration. Processes started afterwards may contact it first.</summary>
    public static (string Address, string RaftAddress) AddMonitor(DevCluster cluster, DevDaemon monitor)
    {
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");
        if (config.InitialMembers.FirstOrDefault(m => m.Name == monitor.Id) is { } lost)
        {
            return (lost.Address.ToString(), lost.RaftAddress.ToString());
        }

        string host = config.MonitorHosts[0].Host;
        (string address, string raft) = ($"{host}:{GetMonitorPort(monitor)}", $"{host}:{GetMonitorPort(monitor) + 1}");
        string conf = File.ReadAllText(cluster.ConfPath)
            .Replace("\nmon_host = ", $"\nmon_host = {address},", StringComparison.Ordinal);
        File.WriteAllText(
            cluster.ConfPath,
            $"{conf}\n[{monitor.Name}]\nmon_addr = {address}\nmon_raft_addr = {raft}\n"
        );
        return (address, raft);
    }

    /// <summary>
    /// Formats the configuration section of an OSD. For an OSD that is added later, it is appended to the file.
    /// </summary>
    // Each OSD claims to be on its own host, because the default rule places replicas on different hosts.
    public static string FormatOsdSection(DevDaemon osd) =>
        $"\n[{osd.Name}]\ncrush_location = root=default host=host{osd.Id}\n";

    /// <summary>The monitor's gRPC port. Raft uses the next one.</summary>
    private static int GetMonitorPort(DevDaemon monitor) => FirstMonitorPort + (2 * (monitor.Id[0] - 'a'));
}
