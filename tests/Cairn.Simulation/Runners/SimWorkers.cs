using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Operations;

namespace Cairn.Simulation.Runners;

/// <summary>Starts a process for each operation that <see cref="WorkerPolicy"/> selects, as the leader does.</summary>
internal sealed class SimWorkers(OperationWorld world, SeededRandom random)
{
    private const long TickIntervalUs = 500_000;

    /// <summary>The workers of all monitors.</summary>
    private readonly List<ClientProcess> _all = [];

    /// <summary>The workers that the current leader has started.</summary>
    private readonly List<(ClientProcess Process, OperationRecord Operation)> _children = [];

    public bool IsAnyRunning => _all.Exists(static worker => worker.IsRunning);

    private SimMonitor Monitor => world.Cluster.Monitor;

    public void Start()
    {
        Monitor.Recovered += () =>
        {
            foreach (ClientProcess worker in _all)
            {
                worker.Kill();
            }
        };
        Tick();
    }

    /// <summary>The workers of the former leader either die with it, or continue unknown to the new one.</summary>
    public void OnLeaderChanged()
    {
        if (random.NextBool(0.3))
        {
            foreach (var child in _children)
            {
                child.Process.Kill();
            }
        }

        _children.Clear();
    }

    private void Tick()
    {
        world.Cluster.Events.Schedule(TickIntervalUs, Tick);
        if (!Monitor.HasLeader)
        {
            return;
        }

        _children.RemoveAll(static child => !child.Process.IsRunning);
        OperationRecord[] working = [.. _children.Select(static child => child.Operation)];
        foreach (OperationRecord operation in WorkerPolicy.Select(Monitor.State, working))
        {
            ClientProcess process = world.Cluster.AddClient(operation.Owner);
            _all.Add(process);
            _children.Add((process, operation));
            process.Start(() => RunAndExitAsync(process, operation));
        }
    }

    private async Task RunAndExitAsync(ClientProcess process, OperationRecord operation)
    {
        string worker = $"client.{process.Number} for operation {operation.Id}";
        world.Record("worker started", worker);
        using SimRunner runner = world.AddRunner(process);
        try
        {
            OperationChannel channel = CatalogClient.For(process.Client).Operations;
            OperationRun? run = await channel.TryClaimAsync(operation, runner.Token);
            if (run is not null)
            {
                string work = operation.Undoing ? $"undo of {operation.Kind}" : $"{operation.Kind}";
                string start = DescribeStart(operation, run.Checkpoint);
                await VolumeOperations.ContinueAsync(process.Client, operation, run, runner, runner.Token);
                world.Record($"worker completed {work} {start}", worker);
            }
        }
        catch (CairnException e)
        {
            world.Record($"worker for {operation.Kind} got {e.Code}", $"{worker}: {e.Message}");
        }
        catch (OperationCanceledException) when (runner.Token.IsCancellationRequested)
        {
            world.Record("worker stopped", worker);
        }

        process.Kill();
    }

    private string DescribeStart(OperationRecord operation, OperationCheckpoint checkpoint)
    {
        if (checkpoint.Offset == 0)
        {
            return "from offset 0";
        }

        CatalogVolume? volume = Monitor.State.Volumes.Find(OperationTable.GetKey(operation.Request.Volume));
        return checkpoint.Offset < volume?.Record.Size ? "from the middle" : "from the end";
    }
}
