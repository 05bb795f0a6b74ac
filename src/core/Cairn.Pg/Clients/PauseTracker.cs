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

    /// <summary>
    /// Begins a pause of the step's namespaces for a snapshot operation. The reply's version field carries the pause's
    /// ID, with which the client ends it.
    /// </summary>
    public void HandlePause(WaitingOp op, PauseOp step)
    {
        if (replies.TryReject(op))
        {
            return;
        }

        // A resent request gets the ID of the pause that it has already begun.
        Pause? original = _active.Find(pause => pause.Request == op.Id);
        if (original is not null)
        {
            replies.Send(op, OpStatus.Ok, original.Id, [StepResult.Done], message: "");
            return;
        }

        string entity = op.Client.Entity;
        if (_active.Count(pause => pause.Entity == entity) >= MaxPerEntity)
        {
            string message = $"{entity} has reached the limit of {MaxPerEntity} concurrent snapshot operations";
            replies.SendError(op, OpStatus.TooLarge, message);
            return;
        }

        // The ID pairs the map epoch with Newest, which counts the pauses. It is unique, because another primary, or
        // this OSD after a restart, can take over only in a later epoch.
        Newest++;
        var id = new Eversion(pg.Map.Epoch, Newest);
        long untilMs = pg.NowMs + PauseOp.TimeoutMs;
        _active.Add(new Pause(id, op.Id, entity, [.. step.PausedNamespaces], untilMs));
        replies.Send(op, OpStatus.Ok, id, [StepResult.Done], message: "");
    }

    public void HandleResume(WaitingOp op, ResumeOp step)
    {
        int resumedCount = _active.RemoveAll(pause => pause.Id == step.Pause && pause.Entity == op.Client.Entity);
        if (resumedCount == 0)
        {
            replies.SendError(op, OpStatus.NotFound, "writes are no longer paused for the snapshot");
            return;
        }

        replies.Send(op, OpStatus.Ok, step.Pause, [StepResult.Done], "");
        locks.RetryAllWaiting();
    }

    /// <summary>Whether an operation on an object must wait for a pause of its namespace.</summary>
    public bool IsPaused(WaitingOp op)
    {
        foreach (Pause pause in _active)
        {
            bool beganAfterOp = pause.Id.Version > op.NewestPause;
            if (beganAfterOp)
            {
                continue;
            }

            string ns = StripeNamespace.GetParentNamespace(op.Op.Object!.Namespace);
            if (pause.Namespaces.Contains(ns))
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Ends the pauses that have timed out.</summary>
    public void OnTick()
    {
        if (_active.Count == 0)
        {
            return;
        }

        int expiredCount = _active.RemoveAll(pause => pause.UntilMs <= pg.NowMs);
        if (expiredCount > 0)
        {
            locks.RetryAllWaiting();
        }
    }

    public void Clear() => _active.Clear();

    /// <summary>An active pause. Its ID consists of the epoch in which it began and its number.</summary>
    private sealed record Pause(
        Eversion Id,
        RequestId Request,
        string Entity,
        HashSet<string> Namespaces,
        long UntilMs
    );
}
