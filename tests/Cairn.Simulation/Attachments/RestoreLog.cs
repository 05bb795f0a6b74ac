using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// Enters restores into the disk's history as the monitors begin, finish and cancel them. The administrator's own call
/// would excuse too much, because a restore whose process was killed might take effect at any later time.
/// </summary>
internal sealed class RestoreLog(AttachmentWorld world)
{
    private readonly Dictionary<string, PlannedRestore> _plannedBySnapshot = [];
    private readonly HashSet<ByteString> _applied = [];

    /// <summary>The restores that have begun, by the IDs of their operations.</summary>
    private readonly Dictionary<ulong, BegunRestore> _unfinished = [];

    public void Start()
    {
        world.Cluster.Monitor.Committed += (change, result, _) => OnCommitted(change, result);

        // Recovered monitors give a job another operation. The end of its restore then remains unknown.
        world.Cluster.Monitor.Recovered += _unfinished.Clear;
    }

    /// <summary>Records the content of a snapshot that a process is about to restore.</summary>
    public void Plan(int restorer, string snapshot, long[] tags) =>
        _plannedBySnapshot.Add(snapshot, new PlannedRestore(restorer, tags));

    private void OnCommitted(Change change, ChangeResult result)
    {
        Command? command = change.Command;
        if (result.Status != CommandStatus.Ok || command is null || !_applied.Add(command.Id))
        {
            return;
        }

        if (command.Volume?.BeginJob?.Kind == VolumeJobKind.Restore)
        {
            Begin(command.Volume.Snapshot, result.Volume!.Attempt.Id);
        }
        else if (command.Volume is { FinishJob: not null, Attempt: not null })
        {
            Finish(command.Volume.Attempt.Id);
        }
        else if (command.Operation is not null)
        {
            Cancel(command.Operation.Cancel);
        }
    }

    private void Begin(string snapshot, ulong operation)
    {
        // A mirror rolls back its own imports with restores too.
        if (!_plannedBySnapshot.TryGetValue(snapshot, out PlannedRestore? planned))
        {
            return;
        }

        CallInterval time = new(world.NowUs);
        world.MayHaveShrunk = true;
        world.History.BeginRestore(planned.Restorer, planned.Tags, time);
        _unfinished[operation] = new BegunRestore(planned.Restorer, time);
    }

    private void Finish(ulong operation)
    {
        if (_unfinished.Remove(operation, out BegunRestore? restore))
        {
            restore.Time.EndBy(world.NowUs);
            world.Cluster.Coverage.Count("attachment", "restore finished");
        }
    }

    /// <summary>The previous content returns before anybody can open the disk again.</summary>
    private void Cancel(ulong operation)
    {
        if (_unfinished.Remove(operation, out BegunRestore? restore))
        {
            world.History.DropRestore(restore.Restorer);
            world.Cluster.Coverage.Count("attachment", "restore canceled");
        }
    }

    private sealed record PlannedRestore(int Restorer, long[] Tags);

    private sealed record BegunRestore(int Restorer, CallInterval Time);
}
