using System.Globalization;
using System.Text;
using Cairn.Hosting.Options;

namespace Cairn.Cli.Dev;

/// <summary>Writes the configuration of a dev cluster: the same file a real one has, on loopback.</summary>
internal static class DevConf
{
    public static void Write(DevCluster cluster, IReadOnlyList<KeyValuePair<string, string>> settings)
    {
        DevDaemon[] monitors = [.. cluster.Monitors];
        int[] ports = FreePorts.Find(2 * monitors.Length);
        StringBuilder conf = new();
        void Line(string text) => conf.Append(CultureInfo.InvariantCulture, $"{text}\n");

        Line("# A development cluster, made by `cairn dev up`.");
        Line("[global]");
        Line($"fsid = {cluster.Fsid}");
        Line($"mon_host = {string.Join(',', monitors.Select((_, i) => $"127.0.0.1:{ports[2 * i]}"))}");
        foreach ((string name, string value) in settings)
        {
            Line($"{name} = {value}");
        }

        for (int i = 0; i < monitors.Length; i++)
        {
            Line($"\n[{monitors[i].Name}]");
            Line($"mon_addr = 127.0.0.1:{ports[2 * i]}");
            Line($"mon_raft_addr = 127.0.0.1:{ports[(2 * i) + 1]}");
        }

        foreach (DevDaemon osd in cluster.Osds)
        {
            conf.Append(OsdSection(osd));
        }

        File.WriteAllText(cluster.ConfPath, conf.ToString());
    }

    /// <summary>Adds a monitor to the configuration. Programs that start from now on may ask it first.</summary>
    public static (string Address, string RaftAddress) AddMonitor(DevCluster cluster, DevDaemon monitor)
    {
        if (KnownOptions.LoadConfig(cluster.ConfPath, "client.admin").InitialMembers.FirstOrDefault(m => m.Name == monitor.Id) is { } lost)
        {
            return (lost.Address.ToString(), lost.RaftAddress.ToString());
        }

        int[] ports = FreePorts.Find(2);
        (string address, string raft) = ($"127.0.0.1:{ports[0]}", $"127.0.0.1:{ports[1]}");
        string conf = File.ReadAllText(cluster.ConfPath).Replace("\nmon_host = ", $"\nmon_host = {address},", StringComparison.Ordinal);
        File.WriteAllText(cluster.ConfPath, $"{conf}\n[{monitor.Name}]\nmon_addr = {address}\nmon_raft_addr = {raft}\n");
        return (address, raft);
    }

    /// <summary>The configuration section of an OSD. It is appended when the OSD is added later.</summary>
    // Each OSD pretends to be on its own host, because the default rule wants copies on different hosts.
    public static string OsdSection(DevDaemon osd) => $"\n[{osd.Name}]\ncrush_location = root=default host=host{osd.Id}\n";
}
