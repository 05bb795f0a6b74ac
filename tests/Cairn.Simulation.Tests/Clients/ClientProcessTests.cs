using System.Runtime.CompilerServices;
using Cairn.Client;
using Cairn.Common;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Tests.Clients;

public sealed class ClientProcessTests
{
    private const long SecondUs = 1_000_000;

    [Fact]
    public void A_killed_process_never_resumes_but_its_write_is_applied()
    {
        SimCluster cluster = StartCluster();
        ClientProcess writer = cluster.AddClient();
        bool hasResumed = false;
        writer.Start(async () =>
        {
            PoolContext pool = await writer.Client.OpenPoolAsync("sim");
            await pool.WriteFullAsync("a", new byte[] { 1 });
            Task append = pool.AppendAsync("a", new byte[] { 2 });
            writer.Kill();
            await Task.WhenAny(append, writer.DelayAsync(SecondUs));
            hasResumed = true;
        });
        Run(cluster, seconds: 10);

        ClientProcess reader = cluster.AddClient();
        byte[] data = [];
        reader.Start(async () => data = await (await reader.Client.OpenPoolAsync("sim")).ReadAsync("a"));
        Run(cluster, seconds: 10);
        Assert.False(hasResumed);
        Assert.Equal([1, 2], data);
    }

    [Fact]
    public void A_frozen_process_gets_its_timers_and_maps_when_it_is_thawed()
    {
        SimCluster cluster = StartCluster();
        ClientProcess process = cluster.AddClient();
        TimeSpan? waited = null;
        process.Start(async () =>
        {
            long started = process.Client.Time.GetTimestamp();
            await process.DelayAsync(SecondUs);
            waited = process.Client.Time.GetElapsedTime(started);
        });
        process.Freeze();
        cluster.Monitor.Submit(SimCommands.SetFlag("noscrub"));
        Run(cluster, seconds: 10);
        Assert.Null(waited);
        Assert.True(process.Client.Map.Epoch < cluster.Monitor.Map.Epoch);

        process.Thaw();
        Assert.Equal(TimeSpan.FromSeconds(10), waited);
        Assert.Equal(cluster.Monitor.Map.Epoch, process.Client.Map.Epoch);
    }

    [Fact]
    public void A_command_whose_reply_is_lost_is_retried_with_the_same_ID()
    {
        SimCluster cluster = StartCluster();
        ClientProcess process = cluster.AddClient();

        // The first command fetches the stamp, without which the second would not be executed.
        process.Start(async () =>
        {
            await process.Client.CreatePoolAsync("first", copies: 3, pgNum: 1);
            cluster.Network.Block(Address.Monitor, process.Address);

            // With a new ID, the name would be in use.
            await process.Client.CreatePoolAsync("other", copies: 3, pgNum: 1);
        });
        Run(cluster, seconds: 5);
        Assert.NotNull(cluster.Monitor.Map.FindPool("other"));
        Assert.Equal(1, process.UnfinishedTasks);

        cluster.Network.UnblockAll();
        Run(cluster, seconds: 10);
        Assert.Equal(0, process.UnfinishedTasks);
    }

    [Fact]
    public void A_client_can_be_canceled_and_disposed_without_leaving_the_thread()
    {
        SimCluster cluster = StartCluster();
        ClientProcess process = cluster.AddClient(host: "web1");
        process.Start(async () =>
        {
            PoolContext pool = await process.Client.OpenPoolAsync("sim");
            await pool.WriteFullAsync("a", new byte[1]);
            using CancellationTokenSource cancellation = new();
            Task[] canceled =
            [
                pool.ReadAsync("a", 0, 1, cancellation.Token),
                process.Client.WaitForMapAsync(new(uint.MaxValue), cancellation.Token),
            ];
            cancellation.Cancel();
            await Assert.ThrowsAnyAsync<OperationCanceledException>(() => Task.WhenAll(canceled));
            Task connecting = Task.WhenAll(
                Enumerable.Range(0, 20).Select(i => pool.WriteFullAsync($"o{i}", new byte[1]))
            );
            await process.Client.DisposeAsync();
            await Assert.ThrowsAsync<ObjectDisposedException>(() => connecting);
        });
        Run(cluster, seconds: 10);
        Assert.Equal(0, process.UnfinishedTasks);
        Assert.Equal("web1", process.Client.HostName);
    }

    [Fact]
    public void A_continuation_from_another_thread_fails_the_run_with_its_stack_trace()
    {
        SimCluster cluster = StartCluster();
        TaskCompletionSource signal = new();
        cluster.AddClient().Start(() => signal.Task);
        [MethodImpl(MethodImplOptions.NoOptimization)] // Keeps its stack frame.
        void CompleteOnAnotherThread() => signal.SetResult();
        Thread other = new(CompleteOnAnotherThread);
        other.Start();
        other.Join();

        InvariantException failure = Assert.Throws<InvariantException>(() => Run(cluster, seconds: 1));
        Assert.Contains(nameof(CompleteOnAnotherThread), failure.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void An_unhandled_exception_fails_the_run()
    {
        SimCluster cluster = StartCluster();
        ClientProcess process = cluster.AddClient();
        process.Start(() => process.Client.OpenPoolAsync("absent"));
        Assert.Throws<PoolNotFoundException>(() => Run(cluster, seconds: 5));
    }

    private static SimCluster StartCluster()
    {
        SimCluster cluster = new(seed: 1, new ClusterOptions(), new EventTrace(0));
        Run(cluster, seconds: 1);
        cluster.Monitor.Submit(SimCommands.CreatePool("sim", pgNum: 4, size: 3, minSize: 2));
        Run(cluster, seconds: 15);
        return cluster;
    }

    private static void Run(SimCluster cluster, int seconds) =>
        cluster.Events.RunUntil(cluster.Events.NowUs + (seconds * SecondUs));
}
