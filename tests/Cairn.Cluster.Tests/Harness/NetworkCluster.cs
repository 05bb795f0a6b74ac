using System.Diagnostics;
using System.Globalization;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Common;
using Cairn.Hosting.Certificates;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// A cluster whose hosts are network namespaces on one switch. Each host runs one OSD, and the first three also run a
/// monitor. A host can be partitioned from the others so that its packets are silently lost. Requires root and Linux's
/// <c>ip</c>; see <see cref="GetUnsupportedReason"/>.
/// </summary>
public sealed class NetworkCluster : IAsyncDisposable
{
    private const int Monitors = 3;

    /// <summary>
    /// A second network between the hosts. Only they have addresses on it, so all clusters can use the same subnet.
    /// </summary>
    public const string ClusterNetwork = "192.0.2.0/24";

    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory("cairn-net-");
    private readonly Socket _reservation = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
    private readonly string _tag;
    private readonly string _subnet;
    private readonly int _hosts;
    private readonly List<Process> _daemons = [];

    private NetworkCluster(int hosts)
    {
        _hosts = hosts;

        // The subnet is in the range that is reserved for testing (RFC 2544).
        _subnet = LoopbackAddress.Reserve(_reservation, static () =>
            $"198.{Random.Shared.Next(18, 20)}.{Random.Shared.Next(256)}"
        );
        _tag = NewTag();
    }

    public string ConfPath => Path.Combine(_root.FullName, "cairn.conf");

    private string MainBridge => $"{_tag}m";

    private string PartitionBridge => $"{_tag}a";

    private string ClusterBridge => $"{_tag}b";

    /// <summary>Returns the reason why this host cannot run such a cluster, or null if it can.</summary>
    public static string? GetUnsupportedReason()
    {
        string probe = NewTag();
        ProcessResult added = Run("ip", "netns", "add", probe);
        if (added.ExitCode != 0)
        {
            return $"cannot create network namespaces: {added.Error.Trim()}";
        }

        ProcessResult inside = Run("ip", "netns", "exec", probe, "true");
        ProcessResult bridge = Run("ip", "link", "add", probe, "type", "bridge");
        Run("ip", "link", "del", probe);
        Run("ip", "netns", "del", probe);
        if (inside.ExitCode != 0)
        {
            return $"cannot run processes in network namespaces: {inside.Error.Trim()}";
        }

        if (bridge.ExitCode != 0)
        {
            return $"cannot create bridges: {bridge.Error.Trim()}";
        }

        return null;
    }

    public static async Task<NetworkCluster> StartAsync(int hosts, params string[] settings)
    {
        ClusterLimit.RecordStart();
        var cluster = new NetworkCluster(hosts);
        try
        {
            cluster.CreateNetwork();
            if (settings.Any(static s => s.Contains(ClusterNetwork, StringComparison.Ordinal)))
            {
                cluster.CreateClusterNetwork();
            }

            await cluster.CreateClusterAsync(settings);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    public Task<CairnClient> ConnectAsync() =>
        CairnClient.ConnectAsync(CairnClientOptions.FromFile(ConfPath, "client.admin"));

    /// <summary>Runs <c>cairn</c> on the main switch, and fails the test if it fails.</summary>
    public async Task<string> CairnAsync(params string[] arguments) =>
        (await CairnExecutable.RunAsync("cairn", [.. arguments, "--conf", ConfPath])).EnsureSuccess().Output;

    /// <summary>Runs <c>cairn</c> on a host.</summary>
    public Task<ProcessResult> TryCairnOnAsync(int host, params string[] arguments) =>
        CairnExecutable.RunAsync(
            "/bin/sh",
            [
                "-c",
                "exec ip netns exec \"$@\"",
                "sh",
                GetNamespace(host),
                CairnExecutable.GetPath("cairn"),
                .. arguments,
                "--conf",
                ConfPath,
            ]
        );

    /// <summary>Partitions these hosts, so that they can reach each other but no other hosts or clients.</summary>
    public void Partition(params int[] hosts) => MoveTo(PartitionBridge, hosts);

    /// <summary>Connects a host's link to the <see cref="ClusterNetwork"/> at the switch.</summary>
    public void ConnectClusterNetwork(int host) => RunIp("link", "set", GetClusterPort(host), "master", ClusterBridge);

    /// <summary>Disconnects a host's link to the <see cref="ClusterNetwork"/> at the switch.</summary>
    public void DisconnectClusterNetwork(int host) => RunIp("link", "set", GetClusterPort(host), "nomaster");

    /// <summary>Returns the number of bytes that a host has received over the <see cref="ClusterNetwork"/>.</summary>
    public long GetClusterNetworkBytesReceived(int host)
    {
        const string CounterPath = "/sys/class/net/eth1/statistics/rx_bytes";
        ProcessResult counter = Run("ip", "netns", "exec", GetNamespace(host), "cat", CounterPath).EnsureSuccess();
        return long.Parse(counter.Output, CultureInfo.InvariantCulture);
    }

    public void Rejoin(params int[] hosts) => MoveTo(MainBridge, hosts);

    /// <summary>Drops everything that the host sends from this port. Its own outgoing connections still work.</summary>
    public void Mute(int host, int port) =>
        RunIp("-n", GetNamespace(host), "rule", "add", "ipproto", "tcp", "sport", $"{port}", "blackhole");

    public void Unmute(int host, int port) =>
        RunIp("-n", GetNamespace(host), "rule", "del", "ipproto", "tcp", "sport", $"{port}", "blackhole");

    /// <summary>
    /// Waits until the log of a host's OSD has the given number of lines that contain the text. Fails the test on
    /// timeout.
    /// </summary>
    public Task WaitForLogAsync(int host, string text, int lines) =>
        ClusterWaits.WaitForLogAsync(Path.Combine(_root.FullName, $"cairn-osd.{host}.log"), text, lines);

    public async ValueTask DisposeAsync()
    {
        foreach (Process daemon in _daemons)
        {
            daemon.Kill();
            await daemon.WaitForExitAsync();
            daemon.Dispose();
        }

        for (int host = 0; host < _hosts; host++)
        {
            // Delete the links explicitly, because the kernel removes a namespace's links only asynchronously.
            Run("ip", "link", "del", GetPort(host));
            Run("ip", "link", "del", GetClusterPort(host));
            Run("ip", "netns", "del", GetNamespace(host));
        }

        Run("ip", "link", "del", MainBridge);
        Run("ip", "link", "del", PartitionBridge);
        Run("ip", "link", "del", ClusterBridge);
        _reservation.Dispose();
        _root.Delete(recursive: true);
    }

    private void CreateNetwork()
    {
        RunIp("link", "add", MainBridge, "type", "bridge");
        RunIp("link", "add", PartitionBridge, "type", "bridge");
        RunIp("addr", "add", $"{_subnet}.254/24", "dev", MainBridge);
        RunIp("link", "set", MainBridge, "up");
        RunIp("link", "set", PartitionBridge, "up");
        for (int host = 0; host < _hosts; host++)
        {
            RunIp("netns", "add", GetNamespace(host));
            RunIp("link", "add", GetPort(host), "type", "veth", "peer", "name", "eth0", "netns", GetNamespace(host));
            RunIp("link", "set", GetPort(host), "master", MainBridge, "up");
            RunIp("-n", GetNamespace(host), "addr", "add", $"{GetAddress(host)}/24", "dev", "eth0");
            RunIp("-n", GetNamespace(host), "link", "set", "eth0", "up");
            RunIp("-n", GetNamespace(host), "link", "set", "lo", "up");
        }
    }

    private void CreateClusterNetwork()
    {
        RunIp("link", "add", ClusterBridge, "up", "type", "bridge");
        for (int host = 0; host < _hosts; host++)
        {
            RunIp(
                "link",
                "add",
                GetClusterPort(host),
                "type",
                "veth",
                "peer",
                "name",
                "eth1",
                "netns",
                GetNamespace(host)
            );
            RunIp("link", "set", GetClusterPort(host), "master", ClusterBridge, "up");
            RunIp("-n", GetNamespace(host), "addr", "add", $"192.0.2.{host + 1}/24", "dev", "eth1");
            RunIp("-n", GetNamespace(host), "link", "set", "eth1", "up");
        }
    }

    private List<string> FormatConfig(Guid fsid, string[] settings)
    {
        List<string> conf =
        [
            "[global]",
            $"fsid = {fsid}",
            $"mon_host = {string.Join(',', Enumerable.Range(0, Monitors).Select(h => $"{GetAddress(h)}:3300"))}",
            .. Timers.With(settings),
        ];
        for (int host = 0; host < Monitors; host++)
        {
            conf.AddRange([
                $"[mon.{GetMonitorName(host)}]",
                $"mon_addr = {GetAddress(host)}:3300",
                $"mon_raft_addr = {GetAddress(host)}:3301",
            ]);
        }

        for (int host = 0; host < _hosts; host++)
        {
            conf.AddRange([
                $"[osd.{host}]",
                $"osd_addr = {GetAddress(host)}:0",
                $"osd_admin_addr = {GetAddress(host)}:0",
                $"crush_location = root=default host=host{host}",
            ]);
        }

        return conf;
    }

    private async Task CreateClusterAsync(string[] settings)
    {
        Guid fsid = Guid.NewGuid();
        await File.WriteAllLinesAsync(ConfPath, FormatConfig(fsid, settings));
        IssueCertificates(fsid);
        for (int host = 0; host < Monitors; host++)
        {
            await MkfsAsync("cairn-mon", "--id", GetMonitorName(host), "--new-cluster");
            StartDaemon(host, "cairn-mon", GetMonitorName(host));
        }

        for (int host = 0; host < _hosts; host++)
        {
            string uuid = Guid.NewGuid().ToString();
            await CairnAsync("osd", "new", uuid, "--osd-id", $"{host}");
            await MkfsAsync("cairn-osd", "--id", $"{host}", "--uuid", uuid);
            StartDaemon(host, "cairn-osd", $"{host}");
        }

        for (int host = 0; host < _hosts; host++)
        {
            await CairnAsync("wait", "osd", $"{host}", "up", "--timeout", $"{Hang.Limit.TotalSeconds}s");
        }
    }

    private async Task MkfsAsync(string program, params string[] options)
    {
        ProcessResult result = await CairnExecutable.RunAsync(program, ["mkfs", .. options, "--conf", ConfPath]);
        result.EnsureSuccess();
    }

    private void IssueCertificates(Guid fsid)
    {
        string directory = Path.Combine(_root.FullName, "tls");
        using ClusterCa ca = ClusterCa.Create(directory, fsid, TimeProvider.System);
        IEnumerable<string> names = Enumerable
            .Range(0, Monitors)
            .Select(h => $"mon.{GetMonitorName(h)}")
            .Concat(Enumerable.Range(0, _hosts).Select(static h => $"osd.{h}"))
            .Append("client.admin");
        foreach (string name in names)
        {
            ca.Issue(directory, EntityName.Parse(name), TimeProvider.System);
        }
    }

    private void StartDaemon(int host, string program, string id)
    {
        var start = new ProcessStartInfo("/bin/sh")
        {
            ArgumentList =
            {
                "-c",
                "log=$1; shift; exec \"$@\" >>\"$log\" 2>&1 </dev/null",
                "sh",
                Path.Combine(_root.FullName, $"{program}.{id}.log"),
                "ip",
                "netns",
                "exec",
                GetNamespace(host),
                CairnExecutable.GetPath(program),
                "--id",
                id,
                "--conf",
                ConfPath,
            },
        };
        _daemons.Add(Process.Start(start)!);
    }

    private void MoveTo(string bridge, int[] hosts)
    {
        foreach (int host in hosts)
        {
            RunIp("link", "set", GetPort(host), "master", bridge);
        }
    }

    private string GetNamespace(int host) => $"{_tag}-{host}";

    private string GetPort(int host) => $"{_tag}p{host}";

    private string GetClusterPort(int host) => $"{_tag}q{host}";

    private string GetAddress(int host) => $"{_subnet}.{host + 1}";

    private static string NewTag() => $"cn{Random.Shared.NextInt64(1L << 40):x}";

    private static string GetMonitorName(int host) => ((char)('a' + host)).ToString();

    private static void RunIp(params string[] arguments) => Run("ip", arguments).EnsureSuccess();

    private static ProcessResult Run(string program, params string[] arguments)
    {
        try
        {
            using Process process = Process.Start(
                new ProcessStartInfo(program, arguments) { RedirectStandardError = true, RedirectStandardOutput = true }
            )!;
            string output = process.StandardOutput.ReadToEnd();
            string error = process.StandardError.ReadToEnd();
            process.WaitForExit();
            return new ProcessResult(process.ExitCode, output, error);
        }
        catch (System.ComponentModel.Win32Exception e)
        {
            const int CommandNotFound = 127;
            return new ProcessResult(CommandNotFound, "", $"{program}: {e.Message}");
        }
    }
}
