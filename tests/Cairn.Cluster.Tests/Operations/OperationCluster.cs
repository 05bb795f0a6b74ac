using System.Globalization;
using Cairn.Admin;
using Cairn.Admin.Operations;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests.Operations;

/// <summary>A cluster of processes with the pool "vms", and the steps that the tests of operations share.</summary>
internal sealed class OperationCluster(TestCluster cluster) : IAsyncDisposable
{
    public TestCluster Cluster => cluster;

    public CairnAdmin Admin { get; } = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));

    public static async Task<OperationCluster> StartAsync(int osds, int replicas = 1)
    {
        string[] settings =
        [
            $"osd_pool_default_size={replicas}",
            "osd_pool_default_pg_num=1",
            "mon_pg_autoscale_interval=1h",
        ];
        OperationCluster started = new(await TestCluster.StartAsync(mons: 1, osds, settings));
        try
        {
            // With 16 PGs, each of two OSDs has some.
            await started.Cluster.CreatePoolAsync("vms", replicas, pgs: osds == replicas ? 1 : 16);
            return started;
        }
        catch
        {
            await started.DisposeAsync();
            throw;
        }
    }

    /// <summary>Returns the process ID in a name such as "cairn[812] on host1".</summary>
    public static int GetRunnerId(OperationInfo operation) =>
        int.Parse(operation.Runner.Split('[', ']')[1], CultureInfo.InvariantCulture);

    public Task<string> RunAsync(string arguments) => cluster.CairnAsync(arguments.Split(' '));

    public async Task AddClientAsync(string id, string caps)
    {
        await cluster.CairnAsync("auth", "add", $"client.{id}", "mon", caps, "osd", caps);
        await RunAsync($"auth issue client.{id}");
    }

    /// <summary>Creates a volume in "vms" that has the snapshot "s" of this content.</summary>
    public async Task<VolumePool> CreateVolumeAsync(string name, byte[] content)
    {
        VolumePool pool = await Admin.Volumes.OpenPoolAsync("vms");
        VolumeImportOptions options = new() { SkipFormatCheck = true, ObjectSize = 64 << 10 };
        await pool.Transfer.ImportAsync(name, new MemoryStream(content), options);
        await pool.Snapshots.CreateAsync(name, "s");
        return pool;
    }

    /// <returns>The content, or null if there is no such volume.</returns>
    public async Task<byte[]?> ReadAsync(string pool, string name)
    {
        VolumePool volumes = await Admin.Volumes.OpenPoolAsync(pool);
        if (!await volumes.ListAsync().AnyAsync(volume => volume.Name == name))
        {
            return null;
        }

        await using Volume volume = await volumes.OpenAsync(name, readOnly: true);
        byte[] content = new byte[volume.Size];
        await volume.ReadAsync(0, content);
        return content;
    }

    /// <summary>Waits until a command has started its operation.</summary>
    public async Task<OperationInfo> WaitForStartAsync(OperationType type, BackgroundCommand command)
    {
        IReadOnlyList<OperationInfo> all = await Hang.UntilAsync(
            () => Admin.Operations.ListAsync(),
            listed => listed.Any(IsStarted) || command.HasFailed
        );
        Assert.False(command.HasFailed, command.Output);
        return all.Single(IsStarted);

        bool IsStarted(OperationInfo o) =>
            o.Type == type && o.State == OperationState.Running && (o.Runner == "" || GetRunnerId(o) == command.Id);
    }

    /// <summary>Waits for a condition, and fails if the operation ends or fails instead.</summary>
    public async Task<OperationInfo> WaitAsync(ulong id, Func<OperationInfo, bool> isExpected)
    {
        OperationInfo operation = await Hang.UntilAsync(
            () => Admin.Operations.GetAsync(id),
            o => isExpected(o) || o.EndedUnixMs != 0 || o.State == OperationState.Failed
        );
        Assert.True(isExpected(operation), $"{operation}");
        return operation;
    }

    public Task<OperationInfo> WaitAsync(ulong id, OperationState state) => WaitAsync(id, o => o.State == state);

    public Task<OperationInfo> WaitForNextRunnerAsync(OperationInfo before) =>
        WaitAsync(before.Id, o => o.State == OperationState.Running && o.Runner != before.Runner);

    public async ValueTask DisposeAsync()
    {
        await Admin.DisposeAsync();
        await cluster.DisposeAsync();
    }
}
