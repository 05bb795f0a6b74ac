using Cairn.Maps.Commands;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Operations;

namespace Cairn.Simulation.Runners;

/// <summary>
/// Disturbs a command or a worker at a random step of its operation. A step is an answer of the monitors, an answer of
/// an OSD, or a report that a part of the volume has been copied.
/// </summary>
internal sealed class SimRunner : IProgress<CopyProgress>, IDisposable
{
    private const long SecondUs = 1_000_000;

    /// <summary>This is longer than a runner waits between two checkpoints.</summary>
    private const long CutOffUs = 12 * SecondUs;

    private readonly OperationWorld _world;
    private readonly SeededRandom _random;
    private readonly ClientProcess _process;
    private readonly CancellationTokenSource _ctrlC = new();

    /// <summary>The kind of step that is counted.</summary>
    private readonly Step _counted;

    private int _stepsLeft;
    private bool _isDisposed;

    public SimRunner(OperationWorld world, SeededRandom random, ClientProcess process)
    {
        _world = world;
        _random = random;
        _process = process;
        _counted = random.Pick([Step.None, Step.Command, Step.Reply, Step.Progress, Step.Progress, Step.Progress]);

        int stepsMax = _counted == Step.Progress ? random.Pick([1, 1, 4]) : random.Pick([3, 10, 30]);
        _stepsLeft = 1 + random.NextBelow(stepsMax);

        // A simulated volume fits into one batch of the usual size, and would have no checkpoint in its middle.
        CatalogClient.For(process.Client).ExtentsPerBatch = random.Pick([1, 1, 1, 1, 2, 32]);
        WatchSteps();
    }

    private enum Step
    {
        None,
        Command,
        Reply,
        Progress,
    }

    /// <summary>Is canceled by Ctrl-C, or by the signal that stops a worker.</summary>
    public CancellationToken Token => _ctrlC.Token;

    /// <summary>Runs an operation, or sometimes leaves it to the cluster as <c>--no-wait</c> does.</summary>
    /// <returns>Whether the operation has been completed.</returns>
    public async Task<bool> RunOrLeaveAsync(BegunOperation operation)
    {
        if (_random.NextBool(0.15))
        {
            Record("runner did not wait");
            await operation.LeaveToClusterAsync();
            return false;
        }

        await operation.RunAsync(this, Token);
        return true;
    }

    public void Report(CopyProgress value)
    {
        if (value.CompletedOffset > 0 && value.CompletedOffset < value.Size)
        {
            OnStep(Step.Progress);
        }
    }

    public void PressCtrlC()
    {
        _process.Run(() =>
        {
            if (!_isDisposed)
            {
                Record("runner got Ctrl-C");
                _ctrlC.Cancel();
            }
        });
    }

    public void Dispose()
    {
        _isDisposed = true;
        _ctrlC.Dispose();
    }

    private void WatchSteps()
    {
        Func<Command, Task>? hold = _process.HoldResult;
        _process.HoldResult = command =>
        {
            OnStep(Step.Command);
            return hold?.Invoke(command) ?? Task.CompletedTask;
        };
        _process.InterceptReply = reply =>
        {
            OnStep(Step.Reply);
            return reply;
        };
    }

    /// <summary>Returns the operation that the monitors have given to this process, or null.</summary>
    private OperationRecord? FindOperation() =>
        _world.Table.Active.FirstOrDefault(operation => operation.Runner?.Id == _process.Client.Id);

    private void OnStep(Step step)
    {
        if (step != _counted || _world.IsOver || FindOperation() is null)
        {
            return;
        }

        _stepsLeft--;
        if (_stepsLeft == 0)
        {
            Action fault = _random.NextBool(0.4) ? CutOffAndInterrupt : Interrupt;
            _world.Cluster.Events.Schedule(0, fault);
        }
    }

    /// <summary>Keeps the runner from the OSDs until it has stored a checkpoint, and then interrupts it.</summary>
    private void CutOffAndInterrupt()
    {
        Record("runner cut off from the OSDs");
        List<DirectedLink> links = [];
        foreach (SimOsd osd in _world.Cluster.Osds)
        {
            links.Add(new DirectedLink(_process.Address, osd.Address));
            links.Add(new DirectedLink(osd.Address, _process.Address));
        }

        _world.Cluster.Network.Block(links);
        _world.Cluster.Events.Schedule(CutOffUs, () =>
        {
            Interrupt();
            _world.Cluster.Network.Unblock(links);
        });
    }

    private void Interrupt()
    {
        OperationRecord? operation = FindOperation();
        if (operation is null || !_process.IsRunning)
        {
            return;
        }

        Action[] faults =
        [
            PressCtrlC,
            PressCtrlC,
            () => Kill(operation),
            () => Kill(operation),
            () => Freeze(operation),
            () => _world.StartCommand(new OperationCommand { Cancel = operation.Id }),
        ];
        Action fault = _random.Pick(faults);
        fault();
    }

    private void Kill(OperationRecord operation)
    {
        bool hasCheckpoint = operation.Checkpoint?.Offset > 0;
        Record(hasCheckpoint ? $"runner of {operation.Kind} killed after a checkpoint" : "runner killed");
        _process.Kill();
    }

    /// <summary>The runner returns before its successor has begun, while that works, or after it has finished.</summary>
    private void Freeze(OperationRecord operation)
    {
        Record("runner frozen");
        _process.Freeze();

        // A new leader starts a second worker, because it does not know of a frozen one.
        if (_random.NextBool(0.3))
        {
            _world.ChangeLeader();
        }

        _world.Cluster.Events.Schedule(_random.NextInRange(6 * SecondUs, 20 * SecondUs), () =>
        {
            Record($"runner thawed in phase {_world.Table.Find(operation.Id)?.Phase}");
            _process.Thaw();
        });
    }

    private void Record(string what) => _world.Record(what, $"client.{_process.Number}");
}
