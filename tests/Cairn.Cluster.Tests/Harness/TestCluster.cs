using System.Diagnostics;
using System.Text.Json;
using Cairn.Client;
using Cairn.Messaging.Wire;

namespace Cairn.Cluster.Tests.Harness;

/// <summary>A complete cluster of processes on loopback, in its own directory, which is deleted on disposal.</summary>
public sealed class TestCluster : IAsyncDisposable
{
    private readonly DirectoryInfo _root = Directory.CreateTempSubdirectory(
        $"cairn-test-{TestContext.Current.TestClass?.TestClassSimpleName}-"
    );

    public string DataDirectory => Path.Combine(_root.FullName, "cluster");

    public string ConfPath => Path.Combine(DataDirectory, "cairn.conf");

    /// <summary>
    /// The loopback address of all daemons. No other cluster uses it, so a test can bind fixed ports on it.
    /// </summary>
    public string Address { get; } = LoopbackAddress.Reserve();

    /// <summary>Whether the directory is kept after disposal, so that its logs can be read.</summary>
    public bool KeepDirectory { get; set; }

    public static async Task<TestCluster> StartAsync(int mons = 3, int osds = 4, params string[] settings)
    {
        ClusterLimit.RecordStart();
        var cluster = new TestCluster();
        try
        {
            await cluster.CairnAsync([
                "dev",
                "up",
                "--dir",
                cluster.DataDirectory,
                "--mons",
                $"{mons}",
                "--osds",
                $"{osds}",
                "--address",
                cluster.Address,
                "--no-web",
                .. Timers.With(settings).SelectMany(static s => new[] { "--set", s }),
            ]);
            return cluster;
        }
        catch
        {
            await cluster.DisposeAsync();
            throw;
        }
    }

    /// <summary>Runs <c>cairn</c> against this cluster, and fails the test if it fails.</summary>
    public async Task<string> CairnAsync(params string[] arguments) =>
        (await TryCairnAsync(arguments)).EnsureSuccess().Output;

    public Task<ProcessResult> TryCairnAsync(params string[] arguments) =>
        CairnExecutable.RunAsync("cairn", arguments, Environment);

    public Task<string> DevAsync(string verb, params string[] names) =>
        CairnAsync(["dev", verb, .. names, "--dir", DataDirectory]);

    /// <summary>
    /// Kills daemons so that they report a crash at their next start, which they do not after <c>cairn dev kill</c>.
    /// </summary>
    public async Task CrashAsync(params string[] names)
    {
        // The status exits with 1 if any daemon is stopped.
        ProcessResult result = await TryCairnAsync("dev", "status", "-fjson", "--dir", DataDirectory);
        using JsonDocument status = JsonDocument.Parse(result.Output);
        foreach (JsonElement daemon in status.RootElement.GetProperty("daemons").EnumerateArray())
        {
            if (!names.Contains(daemon.GetProperty("name").GetString()))
            {
                continue;
            }

            using Process process = Process.GetProcessById(daemon.GetProperty("pid").GetInt32());
            process.Kill();
            await process.WaitForExitAsync();
        }
    }

    /// <summary>Returns the highest peak memory usage in bytes among the daemons whose names have a prefix.</summary>
    public long GetPeakMemory(string prefix)
    {
        using JsonDocument state = JsonDocument.Parse(File.ReadAllText(Path.Combine(DataDirectory, "dev.json")));
        return state
            .RootElement.GetProperty("daemons")
            .EnumerateArray()
            .Where(d => d.GetProperty("name").GetString()!.StartsWith(prefix, StringComparison.Ordinal))
            .Max(static d =>
            {
                using Process daemon = Process.GetProcessById(d.GetProperty("pid").GetInt32());
                return daemon.PeakWorkingSet64;
            });
    }

    public Task<CairnClient> ConnectAsync() =>
        CairnClient.ConnectAsync(CairnClientOptions.FromFile(ConfPath, "client.admin"));

    /// <summary>Creates a pool and waits until all its PGs are active.</summary>
    public async Task CreatePoolAsync(string name, int size = 3, int pgs = 16)
    {
        await CairnAsync("pool", "create", name, "--pg-num", $"{pgs}", "--size", $"{size}");
        await WaitForAsync("all PGs active+clean", static s =>
            s.Pgs > 0 && s.PgStates.All(static p => p.State == "active+clean")
        );
    }

    /// <summary>
    /// Waits until the cluster's status satisfies a condition. On timeout, fails the test with the last status.
    /// </summary>
    public async Task WaitForAsync(string what, Func<StatusReply, bool> condition)
    {
        await using CairnClient client = await ConnectAsync();
        await client.WaitForAsync(what, condition);
    }

    public Task WaitForCleanAsync() =>
        WaitForAsync("all PGs active+clean", static s =>
            s.PgStates.All(static p => p.State.StartsWith("active+clean", StringComparison.Ordinal))
        );

    /// <summary>
    /// Returns the name of the monitor leader, such as <c>mon.a</c>. Waits if an election is in progress.
    /// </summary>
    public Task<string> GetLeaderAsync() =>
        Hang.UntilAsync(
            async () =>
            {
                using JsonDocument stat = JsonDocument.Parse(await CairnAsync("mon", "stat", "--format", "json"));
                return "mon." + stat.RootElement.GetProperty("leader").GetString();
            },
            static leader => leader != "mon.",
            "a monitor leader"
        );

    public async ValueTask DisposeAsync()
    {
        if (File.Exists(ConfPath))
        {
            await TryCairnAsync("dev", "kill", "all", "--dir", DataDirectory);
        }

        if (!KeepDirectory)
        {
            _root.Delete(recursive: true);
        }
    }

    /// <summary>
    /// The state directory of this cluster's commands. It is private, so that the dev cluster pointer of the user
    /// running the tests is not touched.
    /// </summary>
    public string StateHome => _root.FullName;

    private Dictionary<string, string> Environment =>
        new()
        {
            ["CAIRN_CONF"] = ConfPath,
            ["XDG_STATE_HOME"] = StateHome,
            ["NO_COLOR"] = "1",
        };
}
