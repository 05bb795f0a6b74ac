using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Simulation.Runners;

/// <summary>
/// Follows the commands that the monitors accept. It checks that only the latest runner of an operation acts for it,
/// that no operation is run again after it has been completed, and that faults alone do not make one fail.
/// </summary>
internal sealed class AttemptChecker(OperationWorld world)
{
    private readonly HashSet<ByteString> _applied = [];

    /// <summary>The number of the attempt that may act for each operation.</summary>
    private readonly Dictionary<ulong, uint> _granted = [];

    private readonly HashSet<ulong> _completed = [];

    /// <summary>The operations during which a command has evicted clients in one of their pools.</summary>
    private readonly HashSet<ulong> _disturbed = [];

    public void Start()
    {
        world.Cluster.Monitor.Committed += OnCommitted;

        // Recovered monitors dismiss every runner, and may use the same IDs again.
        world.Cluster.Monitor.Recovered += _granted.Clear;
        world.Cluster.Monitor.Recovered += _completed.Clear;
    }

    /// <summary>Whether a person may have removed by force what a copy or a move reads.</summary>
    public bool MayHaveLostSource(OperationRecord operation) =>
        operation.Request.Source is not null && _disturbed.Contains(operation.Id);

    private static bool Evicts(VolumeCommand command) =>
        command.Force || command.BreakLock is not null || command.Publish is not null || command.Unpublish is not null;

    private static bool UsesPool(OperationRequest request, long pool) =>
        request.Volume?.Pool == pool || request.Source?.Pool == pool;

    private void OnCommitted(Change change, ChangeResult result, Func<MonitorState> getState)
    {
        Command? command = change.Command;
        if (result.Status != CommandStatus.Ok || command is null || !_applied.Add(command.Id))
        {
            return;
        }

        if (command.Volume is { Attempt: not null, Close: null })
        {
            OnVolumeCommand(command.Volume);
        }

        if (command.Volume is not null && Evicts(command.Volume))
        {
            OnEviction(command.Volume, begun: result.Volume?.Attempt?.Id, getState());
        }

        if (command.Volume?.Remove is not null)
        {
            OnRemoval(result.Volume!.Id, getState());
        }

        if (command.Operation?.Update is not null)
        {
            OnUpdate(command.Operation.Update, getState());
        }

        OperationAttempt? granted = result.Volume?.Attempt ?? result.OperationReply?.Attempt;
        if (granted is not null)
        {
            Grant(granted);
        }
    }

    /// <param name="begun">The operation that the command itself has begun, if any.</param>
    private void OnEviction(VolumeCommand command, ulong? begun, MonitorState state)
    {
        foreach (OperationRecord operation in state.Operations.Active)
        {
            if (operation.Id != begun && UsesPool(operation.Request, command.Volumes[0].Pool))
            {
                _disturbed.Add(operation.Id);
            }
        }
    }

    /// <summary>A removal needs no force before a move that has just begun has opened its source.</summary>
    private void OnRemoval(string volume, MonitorState state)
    {
        foreach (OperationRecord operation in state.Operations.Active)
        {
            if (operation.Kind == OperationKind.Move && operation.Request.Source.Id == volume)
            {
                _disturbed.Add(operation.Id);
            }
        }
    }

    private void Grant(OperationAttempt attempt)
    {
        world.Cluster.Trace($"operations: attempt {attempt.Number} at operation {attempt.Id}");
        _granted[attempt.Id] = attempt.Number;
        if (_completed.Contains(attempt.Id))
        {
            world.Report("a completed operation is never repeated", $"operation {attempt.Id} has another attempt");
        }
    }

    private void OnVolumeCommand(VolumeCommand command)
    {
        RequireGranted(command.Attempt, $"{command.ActionCase}");
        if (command.FinishJob is not null || command.MoveCommit is not null)
        {
            _granted.Remove(command.Attempt.Id);
            _completed.Add(command.Attempt.Id);
        }
    }

    private void OnUpdate(OperationUpdate update, MonitorState state)
    {
        RequireGranted(update.Attempt, "update");
        if (update.Phase == OperationPhase.Running)
        {
            return;
        }

        _granted.Remove(update.Attempt.Id);
        OperationRecord operation = state.Operations.Records[update.Attempt.Id];
        ErrorCode? error = ErrorCodes.FromNumber(update.ErrorNumber);
        string result = $"{operation.Kind} {update.Phase} {error}".TrimEnd();
        world.Record(result, $"operation {operation.Id} {update.Outcome}");

        // The other kinds depend on their input, which may not fit the volume.
        bool needsOnlyCluster =
            operation.Kind is not (OperationKind.Import or OperationKind.ImportDiff or OperationKind.Mirror);
        bool hasFailed = update.Phase is OperationPhase.Failed or OperationPhase.Aborted;
        if (needsOnlyCluster && hasFailed && !_disturbed.Contains(operation.Id))
        {
            world.Report("faults alone do not make an operation fail", $"{operation.Id}, {result}: {update.Outcome}");
        }
    }

    private void RequireGranted(OperationAttempt attempt, string action)
    {
        if (_granted.GetValueOrDefault(attempt.Id) != attempt.Number)
        {
            world.Report(
                "only the latest runner acts for an operation",
                $"the {action} of attempt {attempt.Number} at operation {attempt.Id} was accepted"
            );
        }
    }
}
