using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Locking;

namespace Cairn.Pg.Clients;

/// <summary>
/// Holds operations while a snapshot is created of namespaces that have several writers (see <see cref="PauseOp"/>).
/// </summary>
/// <remarks>
/// An operation waits only for the pauses that were active when it arrived, so overlapping pauses cannot starve it. It
/// waits in its object's queue, where a resend learns that its original has been executed. Pauses are not persisted:
/// they end with the interval, and the client finds out from the reply to its <see cref="ResumeOp"/>.
/// </remarks>
internal sealed class PauseTracker(PgContext pg, ObjectLockTable locks, OpReplySender replies)
{
    private const int MaxPerEntity = 64;

    /// <summary>The active pauses, oldest first.</summary>
    private readonly List<Pause> _active = [];

    /// <summary>The number of the newest pause.</summary>
    public ulong Newest { get; private set; }

    public void HandlePause(WaitingOp op, PauseOp step)
    {
        if (replies.TryReject(op))
        {
            return;
        }

        if (_active.Find(p => p.Request == op.Id) is { } duplicate)
        {
            replies.Send(op, OpStatus.Ok, duplicate.Name, [StepResult.Done], "");
            return;
        }

        if (_active.Count(p => p.Entity == op.Client.Entity) >= MaxPerEntity)
        {
            replies.Send(
                op,
                OpStatus.TooLarge,
                Eversion.Zero,
                [],
                $"{op.Client.Entity} has reached the limit of {MaxPerEntity} concurrent snapshot operations"
            );
            return;
        }

        // The id is unique: no other primary uses this epoch, and neither does this OSD after a restart.
        var name = new Eversion(pg.Map.Epoch, ++Newest);
        _active.Add(new Pause(name, op.Id, op.Client.Entity, [.. step.PausedNamespaces], pg.NowMs + PauseOp.TimeoutMs));
        replies.Send(op, OpStatus.Ok, name, [StepResult.Done], "");
    }

    public void HandleResume(WaitingOp op, ResumeOp step)
    {
        if (_active.RemoveAll(p => p.Name == step.Pause && p.Entity == op.Client.Entity) == 0)
        {
            replies.Send(op, OpStatus.NotFound, Eversion.Zero, [], "writes are no longer paused for the snapshot");
            return;
        }

        replies.Send(op, OpStatus.Ok, step.Pause, [StepResult.Done], "");
        locks.RetryAllWaiting();
    }

    public bool IsPaused(WaitingOp op)
    {
        foreach (Pause pause in _active)
        {
            if (
                pause.Name.Version <= op.NewestPause
                && pause.Namespaces.Contains(StripeNamespace.GetParentNamespace(op.Op.Object!.Namespace))
            )
            {
                return true;
            }
        }

        return false;
    }

    public void OnTick()
    {
        if (_active.Count > 0 && _active.RemoveAll(p => p.UntilMs <= pg.NowMs) > 0)
        {
            locks.RetryAllWaiting();
        }
    }

    public void Clear() => _active.Clear();

    private sealed record Pause(
        Eversion Name,
        RequestId Request,
        string Entity,
        HashSet<string> Namespaces,
        long UntilMs
    );
}
