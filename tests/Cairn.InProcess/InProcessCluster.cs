using System.Net;
using System.Text;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Erasure;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;

namespace Cairn.InProcess;

/// <summary>
/// A cluster in the test's process, which consists of the product's monitor and the simulator's OSDs. Clients and
/// services find it through <see cref="ConfPath"/>, like any other cluster, and may use any thread.
/// </summary>
public sealed class InProcessCluster : IAsyncDisposable
{
    private const string Administrator = "client.admin";
    private const int MonitorPort = 23300;

    private InProcessService? _monitor;
    private SimulatedOsds? _osds;

    static InProcessCluster() => SystemTrustStore.Disable();

    private InProcessCluster() { }

    /// <summary>The cluster's directory, which is deleted on disposal.</summary>
    public string DataDirectory { get; } = Directory.CreateTempSubdirectory("cairn-test-").FullName;

    public string ConfPath => Path.Combine(DataDirectory, "cairn.conf");

    public string MonitorDataDirectory => Path.Combine(DataDirectory, "mon.a");

    /// <summary>The file in which <see cref="RecoverMonitorAsync"/> saves the OSDs' map.</summary>
    public string OsdMapPath => Path.Combine(DataDirectory, "osdmap");

    /// <summary>
    /// The cluster's loopback address. No other cluster uses it, so a test can bind fixed ports on it.
    /// </summary>
    public string Address { get; } = LoopbackAddress.Reserve();

    /// <param name="osds">
    /// The number of OSDs, or 0. OSD N is on the host "hostN". With more than one, a pool has two replicas.
    /// </param>
    public static async Task<InProcessCluster> StartAsync(int osds = 1)
    {
        InProcessCluster cluster = new();
        try
        {
            await cluster.CreateAsync(osds);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Runs a <c>cairn</c> command and returns its output. Fails the test if the command fails.</summary>
    public async Task<string> CairnAsync(params string[] arguments)
    {
        CliResult result = await TryCairnAsync(arguments);
        if (result.ExitCode != 0)
        {
            throw new InvalidOperationException(
                $"cairn {string.Join(' ', arguments)}: exit code {result.ExitCode}\n{result.Output}\n{result.Error}"
            );
        }

        return result.Output;
    }

    public async Task<CliResult> TryCairnAsync(params string[] arguments)
    {
        StringWriter output = new();
        StringWriter error = new();
        int exitCode = await CommandLine
            .RunAsync([.. arguments, "--conf", ConfPath], output, error)
            .WaitAsync(Hang.Limit);
        return new CliResult(exitCode, output.ToString(), error.ToString());
    }

    public Task<CairnClient> ConnectAsync(string client = Administrator) =>
        CairnClient.ConnectAsync(CairnClientOptions.FromFile(ConfPath, client));

    /// <summary>Creates a pool and waits until all PGs are active and clean.</summary>
    public async Task CreatePoolAsync(string name, int pgs = 1)
    {
        await CairnAsync("pool", "create", name, "--pg-num", $"{pgs}");
        await WaitForCleanAsync();
    }

    public Task WaitForCleanAsync() => CairnAsync("wait", "clean", "--timeout", "4m");

    public async Task StartMonitorAsync()
    {
        _monitor = RunMonitorCommand("run");
        await _monitor.WaitUntilListeningAsync(new IPEndPoint(IPAddress.Parse(Address), MonitorPort));
    }

    public async Task StopMonitorAsync()
    {
        if (_monitor is not null)
        {
            await _monitor.DisposeAsync();
            _monitor = null;
        }
    }

    /// <summary>Runs a <c>cairn-mon</c> command, such as <c>promote</c>, while the monitor is stopped.</summary>
    /// <exception cref="InvalidOperationException">The command has failed.</exception>
    public Task RunMonitorToolAsync(params string[] arguments) => RunMonitorCommand(arguments).WaitForExitAsync();

    /// <summary>Returns the monitor's current map. The cluster must have an OSD.</summary>
    public async Task<OsdMap> GetMapAsync()
    {
        MapUpdate update = MapUpdate.Parser.ParseFrom(await _osds!.ExportMapAsync());
        return OsdMap.Decode(update.Full.Span);
    }

    /// <summary>Deletes the monitor, and recovers it with <c>rebuild</c> or <c>restore</c> and the OSDs' map.</summary>
    public async Task RecoverMonitorAsync(params string[] arguments)
    {
        await File.WriteAllBytesAsync(OsdMapPath, await _osds!.ExportMapAsync());
        await StopMonitorAsync();
        Directory.Delete(MonitorDataDirectory, recursive: true);
        await RunMonitorToolAsync([.. arguments, "--map", OsdMapPath]);
        await StartMonitorAsync();
    }

    /// <summary>Makes a range unreadable in every replica or shard of the objects with a name.</summary>
    /// <param name="range">The bytes, counted within each replica or shard.</param>
    /// <remarks>
    /// The read that finds the damage makes the PG inconsistent. That can outlast the object until the next deep scrub,
    /// which a test cannot request, so do not use this on a shared cluster.
    /// </remarks>
    public void Damage(string name, ByteRange range) => _osds!.Damage(name, range);

    /// <summary>Returns the data, omap values and xattrs of a pool's objects, with a character for each byte.</summary>
    public async Task<string> DumpPoolAsync(string name)
    {
        await using CairnClient client = await ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync(name);
        List<byte[]> contents = [];
        await foreach (ListedObject listed in pool.ListObjectsAsync())
        {
            contents.Add(await pool.ReadAsync(listed.Name));
            contents.AddRange((await pool.GetXattrsAsync(listed.Name)).Values);
            contents.AddRange(await pool.EnumerateOmapAsync(listed.Name).Select(static e => e.Value).ToListAsync());
        }

        return string.Concat(contents.Select(Encoding.Latin1.GetString));
    }

    public async ValueTask DisposeAsync()
    {
        await StopMonitorAsync();
        if (_osds is not null)
        {
            await _osds.DisposeAsync();
        }

        Directory.Delete(DataDirectory, recursive: true);
    }

    private static void IssueCertificates(CairnConfig config, int osds)
    {
        using ClusterCa ca = ClusterCa.Create(config.TlsDirectory, config.Fsid, TimeProvider.System);
        EntityName[] entities =
        [
            config.Entity,
            EntityName.Monitor("a"),
            .. Enumerable.Range(0, osds).Select(EntityName.Osd),
        ];
        foreach (EntityName entity in entities)
        {
            ca.Issue(config.TlsDirectory, entity, TimeProvider.System);
        }
    }

    private async Task CreateAsync(int osds)
    {
        await File.WriteAllTextAsync(ConfPath, FormatConfig(osds));
        CairnConfig config = KnownOptions.LoadConfig(ConfPath, Administrator);
        IssueCertificates(config, osds);
        await RunMonitorToolAsync("mkfs", "--new-cluster");
        await StartMonitorAsync();
        if (osds == 0)
        {
            return;
        }

        _osds = new SimulatedOsds(config, Address, osds);
        await _osds.StartAsync();
    }

    private InProcessService RunMonitorCommand(params string[] arguments) =>
        InProcessService.Start(
            MonitorCommandLine.Build(InProcessWorker.RunAsync),
            [.. arguments, "--id", "a", "--conf", ConfPath]
        );

    private string FormatConfig(int osds) =>
        $"""
            [global]
            fsid = {Guid.NewGuid()}
            mon_host = {Address}:{MonitorPort}
            log_level = error
            ms_mode = crc

            # Each replica of a PG costs CPU time in every epoch.
            osd_pool_default_size = {Math.Clamp(osds, 1, 2)}
            osd_pool_default_pg_num = 1

            # A slow machine reaches none of these timeouts and intervals.
            ms_connect_timeout = 4m
            client_mount_timeout = 4m
            rados_mon_op_timeout = 4m
            mon_client_timeout = 4m
            mon_disk_timeout = 1h
            mon_pg_stale_after = 1h
            mon_pg_autoscale_interval = 1h
            balancer_interval = 1h

            [mon.a]
            mon_addr = {Address}:{MonitorPort}
            mon_raft_addr = {Address}:{MonitorPort + 1}

            """;
}
