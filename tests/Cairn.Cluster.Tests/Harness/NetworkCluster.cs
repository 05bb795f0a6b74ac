using System.Diagnostics;
using System.Globalization;
using System.Net.Sockets;
using Cairn.Client;
using Cairn.Common;
using Cairn.Hosting.Certificates;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>
/// A cluster whose hosts are network namespaces on one switch: host i runs one monitor (the first three) and one OSD, and can be cut off
/// from the others without its processes noticing anything but silence. Needs root and Linux's <c>ip</c>; <see cref="WhyNot"/> says if it
/// can't be.
/// </summary>
public sealed class NetworkCluster : IAsyncDisposable
{
    private const int Monitors = 3;

    /// <summary>A second network of the hosts. Only they have addresses there, so that all clusters can have the same one.</summary>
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
        // Of the network that is set aside for tests (RFC 2544).
        _subnet = LoopbackAddress.Reserve(_reservation, static () => $"198.{Random.Shared.Next(18, 20)}.{Random.Shared.Next(256)}");
        _tag = NewTag();
    }

    public string ConfPath => Path.Combine(_root.FullName, "cairn.conf");

    private string Main => $"{_tag}m";

    private string Aside => $"{_tag}a";

    private string Back => $"{_tag}b";

    /// <summary>Null if this machine can do it.</summary>
    public static string? WhyNot()
    {
        string probe = NewTag();
        ProgramRun added = Run("ip", "netns", "add", probe);
        if (added.ExitCode != 0)
        {
            return $"network namespaces can't be made here: {added.Error.Trim()}";
        }

        ProgramRun inside = Run("ip", "netns", "exec", probe, "true");
        ProgramRun bridge = Run("ip", "link", "add", probe, "type", "bridge");
        Run("ip", "link", "del", probe);
        Run("ip", "netns", "del", probe);
        return inside.ExitCode != 0 ? $"programs can't be run in network namespaces here: {inside.Error.Trim()}"
            : bridge.ExitCode != 0 ? $"bridges can't be made here: {bridge.Error.Trim()}"
            : null;
    }

    public static async Task<NetworkCluster> StartAsync(int hosts, params string[] settings)
    {
        var cluster = new NetworkCluster(hosts);
        try
        {
            cluster.MakeNetwork();
            if (settings.Any(static s => s.Contains(ClusterNetwork, StringComparison.Ordinal)))
            {
                cluster.MakeClusterNetwork();
            }

            await cluster.MakeClusterAsync(settings);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    public Task<CairnClient> ConnectAsync() => CairnClient.ConnectAsync(CairnClientOptions.FromFile(ConfPath, "client.admin"));

    /// <summary>Runs <c>cairn</c> beside the main switch; fails the test if it fails.</summary>
    public async Task<string> CairnAsync(params string[] arguments) =>
        (await CairnProgram.RunAsync("cairn", [.. arguments, "--conf", ConfPath])).Required().Output;

    /// <summary>Runs <c>cairn</c> on a host.</summary>
    public Task<ProgramRun> TryCairnOnAsync(int host, params string[] arguments) => CairnProgram.RunAsync(
        "/bin/sh",
        ["-c", "exec ip netns exec \"$@\"", "sh", NamespaceOf(host), CairnProgram.PathOf("cairn"), .. arguments, "--conf", ConfPath]);

    /// <summary>These hosts see each other, but no others, and no clients.</summary>
    public void CutOff(params int[] hosts) => MoveTo(Aside, hosts);

    /// <summary>Pulls or plugs the cable of a host to the <see cref="ClusterNetwork"/> at the switch.</summary>
    public void PlugClusterNetwork(int host, bool isIn) =>
        Ip(["link", "set", BackPortOf(host), .. isIn ? ["master", Back] : (string[])["nomaster"]]);

    /// <summary>How many bytes a host has received over the <see cref="ClusterNetwork"/>.</summary>
    public long ReceivedOverClusterNetwork(int host) => long.Parse(
        Run("ip", "netns", "exec", NamespaceOf(host), "cat", "/sys/class/net/eth1/statistics/rx_bytes").Required().Output,
        CultureInfo.InvariantCulture);

    public void Rejoin(params int[] hosts) => MoveTo(Main, hosts);

    /// <summary>
    /// Nobody who connects to this port of the host hears anything from it any more; what its processes connect to themselves answers them.
    /// </summary>
    public void Mute(int host, int port) => Ip("-n", NamespaceOf(host), "rule", "add", "ipproto", "tcp", "sport", $"{port}", "blackhole");

    public void Unmute(int host, int port) => Ip("-n", NamespaceOf(host), "rule", "del", "ipproto", "tcp", "sport", $"{port}", "blackhole");

    /// <summary>
    /// Returns when the log of a host's OSD has so many lines with this text; fails the test if it has not within the time.
    /// </summary>
    public Task WaitForLogAsync(int host, string text, int lines) =>
        ClusterWaiting.WaitForLogAsync(Path.Combine(_root.FullName, $"cairn-osd.{host}.log"), text, lines);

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
            // The namespace takes its end of the cable along only when the kernel gets to it.
            Run("ip", "link", "del", PortOf(host));
            Run("ip", "link", "del", BackPortOf(host));
            Run("ip", "netns", "del", NamespaceOf(host));
        }

        Run("ip", "link", "del", Main);
        Run("ip", "link", "del", Aside);
        Run("ip", "link", "del", Back);
        _reservation.Dispose();
        _root.Delete(recursive: true);
    }

    private void MakeNetwork()
    {
        Ip("link", "add", Main, "type", "bridge");
        Ip("link", "add", Aside, "type", "bridge");
        Ip("addr", "add", $"{_subnet}.254/24", "dev", Main);
        Ip("link", "set", Main, "up");
        Ip("link", "set", Aside, "up");
        for (int host = 0; host < _hosts; host++)
        {
            Ip("netns", "add", NamespaceOf(host));
            Ip("link", "add", PortOf(host), "type", "veth", "peer", "name", "eth0", "netns", NamespaceOf(host));
            Ip("link", "set", PortOf(host), "master", Main, "up");
            Ip("-n", NamespaceOf(host), "addr", "add", $"{AddressOf(host)}/24", "dev", "eth0");
            Ip("-n", NamespaceOf(host), "link", "set", "eth0", "up");
            Ip("-n", NamespaceOf(host), "link", "set", "lo", "up");
        }
    }

    private void MakeClusterNetwork()
    {
        Ip("link", "add", Back, "up", "type", "bridge");
        for (int host = 0; host < _hosts; host++)
        {
            Ip("link", "add", BackPortOf(host), "type", "veth", "peer", "name", "eth1", "netns", NamespaceOf(host));
            Ip("link", "set", BackPortOf(host), "master", Back, "up");
            Ip("-n", NamespaceOf(host), "addr", "add", $"192.0.2.{host + 1}/24", "dev", "eth1");
            Ip("-n", NamespaceOf(host), "link", "set", "eth1", "up");
        }
    }

    private async Task MakeClusterAsync(string[] settings)
    {
        Guid fsid = Guid.NewGuid();
        List<string> conf =
        [
            "[global]", $"fsid = {fsid}",
            $"mon_host = {string.Join(',', Enumerable.Range(0, Monitors).Select(h => $"{AddressOf(h)}:3300"))}",
            .. Timers.With(settings),
        ];
        for (int host = 0; host < Monitors; host++)
        {
            conf.AddRange([$"[mon.{Letter(host)}]", $"mon_addr = {AddressOf(host)}:3300", $"mon_raft_addr = {AddressOf(host)}:3301"]);
        }

        for (int host = 0; host < _hosts; host++)
        {
            conf.AddRange(
                [
                    $"[osd.{host}]",
                    $"osd_addr = {AddressOf(host)}:0",
                    $"osd_admin_addr = {AddressOf(host)}:0",
                    $"crush_location = root=default host=host{host}",
                ]);
        }

        await File.WriteAllLinesAsync(ConfPath, conf);
        IssueCertificates(fsid);
        for (int host = 0; host < Monitors; host++)
        {
            (await CairnProgram.RunAsync("cairn-mon", ["mkfs", "--id", Letter(host), "--conf", ConfPath, "--new-cluster"])).Required();
            StartDaemon(host, "cairn-mon", Letter(host));
        }

        for (int host = 0; host < _hosts; host++)
        {
            string uuid = Guid.NewGuid().ToString();
            await CairnAsync("osd", "new", uuid, "--osd-id", $"{host}");
            (await CairnProgram.RunAsync("cairn-osd", ["mkfs", "--id", $"{host}", "--uuid", uuid, "--conf", ConfPath])).Required();
            StartDaemon(host, "cairn-osd", $"{host}");
        }

        for (int host = 0; host < _hosts; host++)
        {
            await CairnAsync("wait", "osd", $"{host}", "up", "--timeout", $"{Hang.Limit.TotalSeconds}s");
        }
    }

    private void IssueCertificates(Guid fsid)
    {
        string folder = Path.Combine(_root.FullName, "tls");
        using ClusterCa ca = ClusterCa.Create(folder, fsid, TimeProvider.System);
        IEnumerable<string> names = Enumerable.Range(0, Monitors).Select(h => $"mon.{Letter(h)}")
            .Concat(Enumerable.Range(0, _hosts).Select(static h => $"osd.{h}"))
            .Append("client.admin");
        foreach (string name in names)
        {
            ca.Issue(folder, EntityName.Parse(name), TimeProvider.System);
        }
    }

    private void StartDaemon(int host, string program, string id)
    {
        var start = new ProcessStartInfo("/bin/sh")
        {
            ArgumentList =
            {
                "-c", "log=$1; shift; exec \"$@\" >>\"$log\" 2>&1 </dev/null", "sh", Path.Combine(_root.FullName, $"{program}.{id}.log"),
                "ip", "netns", "exec", NamespaceOf(host), CairnProgram.PathOf(program), "--id", id, "--conf", ConfPath,
            },
        };
        _daemons.Add(Process.Start(start)!);
    }

    private void MoveTo(string bridge, int[] hosts)
    {
        foreach (int host in hosts)
        {
            Ip("link", "set", PortOf(host), "master", bridge);
        }
    }

    private string NamespaceOf(int host) => $"{_tag}-{host}";

    private string PortOf(int host) => $"{_tag}p{host}";

    private string BackPortOf(int host) => $"{_tag}q{host}";

    private string AddressOf(int host) => $"{_subnet}.{host + 1}";

    private static string NewTag() => $"cn{Random.Shared.NextInt64(1L << 40):x}";

    private static string Letter(int host) => ((char)('a' + host)).ToString();

    private static void Ip(params string[] arguments) => Run("ip", arguments).Required();

    private static ProgramRun Run(string program, params string[] arguments)
    {
        try
        {
            using Process process = Process.Start(
                new ProcessStartInfo(program, arguments) { RedirectStandardError = true, RedirectStandardOutput = true })!;
            string output = process.StandardOutput.ReadToEnd();
            string error = process.StandardError.ReadToEnd();
            process.WaitForExit();
            return new ProgramRun(process.ExitCode, output, error);
        }
        catch (System.ComponentModel.Win32Exception e)
        {
            return new ProgramRun(127, "", $"{program}: {e.Message}");
        }
    }
}
