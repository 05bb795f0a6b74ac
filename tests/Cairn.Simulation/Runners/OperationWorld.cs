using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Operations;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Volumes.Catalog;

namespace Cairn.Simulation.Runners;

/// <summary>
/// What happens around the long operations of a workload: workers continue them, people cancel and resume them at
/// random times, and the leader changes.
/// </summary>
internal sealed class OperationWorld
{
    private const long ControlGapMaxUs = 8_000_000;
    private const long LeaderTermMaxUs = 60_000_000;

    private readonly SeededRandom _random;
    private readonly long _untilUs;

    /// <param name="untilUs">The time after which no new fault starts.</param>
    /// <param name="report">Receives each violated property, and a description.</param>
    public OperationWorld(SimCluster cluster, SeededRandom random, long untilUs, Action<string, string> report)
    {
        Cluster = cluster;
        _random = random;
        _untilUs = untilUs;
        Report = report;
        Attempts = new AttemptChecker(this);
        Workers = new SimWorkers(this, random.Fork());
    }

    public SimCluster Cluster { get; }

    public AttemptChecker Attempts { get; }

    public SimWorkers Workers { get; }

    public Action<string, string> Report { get; }

    public OperationTable Table => Cluster.Monitor.State.Operations;

    public bool IsOver => Cluster.Events.NowUs >= _untilUs;

    public void Start()
    {
        Attempts.Start();
        Workers.Start();
        Repeat(ControlGapMaxUs, ControlAnyOperation);
        Repeat(LeaderTermMaxUs, ChangeLeader);
    }

    /// <summary>Makes a process that is about to run an operation a target of faults.</summary>
    public SimRunner AddRunner(ClientProcess process) => new(this, _random.Fork(), process);

    /// <summary>Counts an event for the coverage report, and adds it to the trace.</summary>
    public void Record(string what, string details)
    {
        Cluster.Coverage.Count("operation", what);
        Cluster.Trace($"operations: {what}: {details}");
    }

    /// <summary>Sends a command from a new process. It may be refused, because it races with the runner.</summary>
    public void StartCommand(OperationCommand command)
    {
        ClientProcess process = Cluster.AddClient();
        process.Start(async () =>
        {
            try
            {
                await CatalogClient.For(process.Client).Operations.SendAsync(command, CancellationToken.None);
                Record($"{command.ActionCase} accepted", $"client.{process.Number}");
            }
            catch (CairnException e)
            {
                Record($"{command.ActionCase} refused with {e.Code}", e.Message);
            }

            process.Kill();
        });
    }

    public void ChangeLeader()
    {
        Record("leader changed", $"{Table.Active.Count} unfinished");
        Cluster.Monitor.ChangeLeader();
        Workers.OnLeaderChanged();
    }

    private void ControlAnyOperation()
    {
        if (Table.Active.Count == 0)
        {
            return;
        }

        OperationRecord operation = _random.Pick(Table.Active);
        if (_random.NextBool(0.1))
        {
            StartCommand(new OperationCommand { Cancel = operation.Id });
        }
        else if (operation.IsHalted || _random.NextBool(0.2))
        {
            StartCommand(new OperationCommand { Resume = operation.Id });
        }
    }

    private void Repeat(long gapMaxUs, Action action)
    {
        Cluster.Events.Schedule(_random.NextInRange(0, gapMaxUs), () =>
        {
            if (!IsOver)
            {
                action();
                Repeat(gapMaxUs, action);
            }
        });
    }
}
