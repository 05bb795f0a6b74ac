using System.Diagnostics;
using System.Net.Sockets;
using System.Text.Json;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.Volumes;

/// <summary>A cluster with the pool "vms" and a <c>cairn-nbd</c> server, for testing third-party NBD clients.</summary>
public class VolumeCluster : IAsyncLifetime
{
    /// <summary>
    /// Debian's executable directories. The user's PATH is ignored, because its Python would lack the modules from the
    /// packages.
    /// </summary>
    private const string SearchPath = "/usr/bin:/usr/sbin:/bin:/sbin";

    private TestCluster? _cluster;
    private NbdServerProcess? _server;

    public TestCluster Cluster => _cluster!;

    public string DataDirectory => Cluster.DataDirectory;

    public string Socket => Path.Combine(DataDirectory, "nbd.sock");

    public static int Port => 10809;

    public Process Server => _server!.Process;

    protected virtual int Monitors => 1;

    protected virtual int Osds => 4;

    protected virtual string[] PoolOptions => ["--size", "3"];

    protected virtual string[] Settings => [];

    public async ValueTask InitializeAsync()
    {
        _cluster = await TestCluster.StartAsync(Monitors, Osds, Settings);
        await _cluster.CairnAsync(["pool", "create", "vms", "--pg-num", "16", .. PoolOptions]);
        await _cluster.CairnAsync("wait", "clean");
        await StartServerAsync();
    }

    public string GetUri(string volume) => $"nbd+unix:///vms/{volume}?socket={Socket}";

    /// <summary>Creates a volume and returns its URI.</summary>
    public async Task<string> CreateAsync(string volume, string size)
    {
        await Cluster.CairnAsync("volume", "create", $"vms/{volume}", size);
        return GetUri(volume);
    }

    /// <summary>Waits until a client that was started in the background has begun to write.</summary>
    public Task WaitUntilWrittenAsync(string volume) =>
        Hang.UntilAsync(async () => await BytesWrittenAsync(volume) > 0);

    /// <summary>
    /// Waits until a volume's lock is free. A server releases it only after the writing client has exited.
    /// </summary>
    public Task WaitUntilReleasedAsync(string volume) =>
        Hang.UntilAsync(
            () => Cluster.CairnAsync("volume", "info", $"vms/{volume}", "--format", "json"),
            static info => info.Contains("\"writer\":\"\"", StringComparison.Ordinal)
        );

    /// <summary>
    /// Waits until nobody has a volume open. A server closes it only after its last client has exited.
    /// </summary>
    public Task WaitUntilClosedAsync(string volume) =>
        Hang.UntilAsync(
            () => Cluster.CairnAsync("volume", "status", $"vms/{volume}", "--format", "json"),
            static status => status.Contains("\"users\":[]", StringComparison.Ordinal)
        );

    /// <summary>Returns the bytes that a volume's content uses. They are unknown while a primary recovers.</summary>
    public async Task<long> BytesWrittenAsync(string volume)
    {
        string json = await Hang.UntilAsync(
            () => Cluster.CairnAsync("volume", "info", $"vms/{volume}", "--format", "json"),
            static info =>
                info.Contains("\"written\":", StringComparison.Ordinal)
                && !info.Contains("\"written\":null", StringComparison.Ordinal)
        );
        using JsonDocument info = JsonDocument.Parse(json);
        return info.RootElement.GetProperty("written").GetInt64();
    }

    /// <summary>Kills the server, as in a crash.</summary>
    public ValueTask KillServerAsync() => _server!.DisposeAsync();

    public async Task StartServerAsync() =>
        _server = await NbdServerProcess.StartAsync(
            Cluster.ConfPath,
            Socket,
            "--listen",
            $"{Cluster.Address}:{Port}",
            "--allow-all-local-users"
        );

    /// <summary>Runs an executable, and fails the test if it fails.</summary>
    public static async Task<string> RunAsync(string program, params string[] arguments) =>
        (await TryRunAsync(program, arguments)).EnsureSuccess().Output;

    public static Task<ProcessResult> TryRunAsync(string program, params string[] arguments) =>
        CairnExecutable.RunAsync(Find(program), arguments, new Dictionary<string, string> { ["PATH"] = SearchPath });

    /// <summary>Starts a process that runs until it is killed.</summary>
    public static Process Start(string program, params string[] arguments) =>
        Process.Start(
            new ProcessStartInfo(Find(program), arguments)
            {
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
                Environment = { ["PATH"] = SearchPath },
            }
        )!;

    public static Task WaitForSocketAsync(string path) =>
        Hang.UntilAsync(() => Task.FromResult(IsListening(path)), path);

    public async ValueTask DisposeAsync()
    {
        if (_server is not null)
        {
            await _server.DisposeAsync();
        }

        if (_cluster is not null)
        {
            await _cluster.DisposeAsync();
        }

        GC.SuppressFinalize(this);
    }

    private static string Find(string program)
    {
        string? path = SearchPath
            .Split(':')
            .Select(directory => Path.Combine(directory, program))
            .FirstOrDefault(File.Exists);
        Assert.True(path is not null, $"{program} is not installed; scripts/test installs it");
        return path;
    }

    private static bool IsListening(string path)
    {
        using Socket client = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            client.Connect(new UnixDomainSocketEndPoint(path));
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }
}

/// <summary>A volume cluster with three monitors, for tests that kill a monitor.</summary>
public sealed class VolumeClusterWithQuorum : VolumeCluster
{
    protected override int Monitors => 3;
}
