using System.Globalization;
using System.Net;
using System.Text;
using Cairn.Configuration;
using Cairn.Hosting.Options;

namespace Cairn.Dev;

/// <summary>
/// Writes the configuration file of a dev cluster. It has the same format as a production cluster's, with loopback
/// addresses.
/// </summary>
internal static class DevConfigWriter
{
    /// <summary>
    /// The port of mon.a. It is below the ephemeral range (32768 and up), so that no outgoing connection can take a
    /// monitor's port.
    /// </summary>
    private const int FirstMonitorPort = 23300;

    /// <summary>
    /// Picks one of the 16 million addresses of 127.0.0.0/8. With an address of its own, a cluster can use fixed ports,
    /// and no other cluster can take the port of a daemon that is down.
    /// </summary>
    public static IPAddress PickRandomLoopbackAddress()
    {
        byte second = (byte)Random.Shared.Next(1, 255);
        byte third = (byte)Random.Shared.Next(256);
        byte fourth = (byte)Random.Shared.Next(1, 255);
        return new IPAddress([127, second, third, fourth]);
    }

    /// <summary>
    /// Writes the configuration file of a new cluster: the global options, and then a section for each daemon.
    /// </summary>
    /// <param name="settings">Further global options. They replace any default with the same name.</param>
    public static void Write(
        DevCluster cluster,
        IPAddress address,
        IReadOnlyList<KeyValuePair<string, string>> settings
    )
    {
        DevDaemon[] monitors = [.. cluster.Monitors];
        IEnumerable<string> monitorAddresses = monitors.Select(m => $"{address}:{GetMonitorPort(m)}");

        StringBuilder conf = new();
        void AppendLine(string text) => conf.Append(CultureInfo.InvariantCulture, $"{text}\n");

        AppendLine("# Development cluster, created by `cairn dev up`.");
        AppendLine("[global]");
        AppendLine($"fsid = {cluster.Fsid}");
        AppendLine($"mon_host = {string.Join(',', monitorAddresses)}");
        foreach ((string name, string value) in AddDefaults(settings, address))
        {
            AppendLine($"{name} = {value}");
        }

        foreach (DevDaemon monitor in monitors)
        {
            conf.Append(FormatMonitorSection(monitor, $"{address}"));
        }

        foreach (DevDaemon osd in cluster.Osds)
        {
            conf.Append(FormatOsdSection(osd));
        }

        File.WriteAllText(cluster.ConfPath, conf.ToString());
    }

    private static string FormatMonitorSection(DevDaemon monitor, string host) =>
        $"\n[{monitor.Name}]\n"
        + $"mon_addr = {host}:{GetMonitorPort(monitor)}\n"
        + $"mon_raft_addr = {host}:{GetRaftPort(monitor)}\n";

    /// <summary>Returns the default options that the settings do not replace, followed by the settings.</summary>
    private static IEnumerable<KeyValuePair<string, string>> AddDefaults(
        IReadOnlyList<KeyValuePair<string, string>> settings,
        IPAddress address
    )
    {
        KeyValuePair<string, string>[] defaults =
        [
            new("osd_addr", $"{address}:0"),
            new("osd_admin_addr", $"{address}:0"),
        ];
        IEnumerable<string> settingNames = settings.Select(s => s.Key);
        return defaults.ExceptBy(settingNames, d => d.Key).Concat(settings);
    }

    /// <summary>Adds a monitor to the configuration. Processes started afterwards may contact it first.</summary>
    public static (string Address, string RaftAddress) AddMonitor(DevCluster cluster, DevDaemon monitor)
    {
        CairnConfig config = KnownOptions.LoadConfig(cluster.ConfPath, "client.admin");

        // The file may already have a section for a monitor with this name.
        MonitorMember? existing = config.InitialMembers.FirstOrDefault(m => m.Name == monitor.Id);
        if (existing is not null)
        {
            return (existing.Address.ToString(), existing.RaftAddress.ToString());
        }

        string host = config.MonitorHosts[0].Host;
        string address = $"{host}:{GetMonitorPort(monitor)}";
        string raftAddress = $"{host}:{GetRaftPort(monitor)}";

        // The new address goes to the front of the mon_host list, and the new section to the end of the file.
        string conf = File.ReadAllText(cluster.ConfPath);
        conf = conf.Replace("\nmon_host = ", $"\nmon_host = {address},", StringComparison.Ordinal);
        conf += FormatMonitorSection(monitor, host);
        File.WriteAllText(cluster.ConfPath, conf);
        return (address, raftAddress);
    }

    /// <summary>
    /// Formats the configuration section of an OSD. For an OSD that is added later, it is appended to the file. Each
    /// OSD claims to be on its own host, because the default rule places replicas on different hosts.
    /// </summary>
    public static string FormatOsdSection(DevDaemon osd) =>
        $"\n[{osd.Name}]\ncrush_location = root=default host=host{osd.Id}\n";

    /// <summary>The monitor's gRPC port. Raft uses the next one.</summary>
    private static int GetMonitorPort(DevDaemon monitor) => FirstMonitorPort + (2 * (monitor.Id[0] - 'a'));

    private static int GetRaftPort(DevDaemon monitor) => GetMonitorPort(monitor) + 1;
}
