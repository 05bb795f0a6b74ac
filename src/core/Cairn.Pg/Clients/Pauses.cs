using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Gates;

namespace Cairn.Pg.Clients;

/// <summary>Holds operations back while a snapshot is made of namespaces that several clients write: see <see cref="PauseOp"/>.</summary>
/// <remarks>
/// An operation waits only for the pauses that it found when it came, so that pauses which overlap can't starve it. Reads wait too, which
/// keeps the operations on an object in order. Pauses are not stored: they end with the interval, and the client learns that from the
/// answer to its <see cref="ResumeOp"/>.
/// </remarks>
internal sealed class Pauses(PgContext pg, ObjectGates gates, OpReplies replies)
{
    private const int PerEntityMax = 64;

    /// <summary>The pauses in force, oldest first.</summary>
    private readonly List<Pause> _standing = [];

    /// <summary>The held operations in order of arrival, each with the number of the newest pause at that time.</summary>
    private List<(WaitingOp Op, ulong Newest)> _held = [];

    private ulong _newest;

    public int HeldCount => _held.Count;

    public IEnumerable<WaitingOp> Held => _held.Select(static h => h.Op);

    public void Begin(WaitingOp op, PauseOp step)
    {
        if (replies.TryRefuse(op))
        {
            return;
        }

        if (_standing.Find(p => p.Request == op.Id) is { } sentBefore)
        {
            replies.Send(op, OpStatus.Ok, sentBefore.Name, [StepResult.Done], "");
            return;
        }

        if (_standing.Count(p => p.Entity == op.By.Entity) >= PerEntityMax)
        {
            replies.Send(op, OpStatus.TooLarge, Eversion.Zero, [], $"{op.By.Entity} is making {PerEntityMax} snapshots already");
            return;
        }

        // The name is unique: no other primary uses this epoch, and neither does this OSD after a restart.
        var name = new Eversion(pg.Map.Epoch, ++_newest);
        _standing.Add(new Pause(name, op.Id, op.By.Entity, [.. step.Paused], pg.NowMs + PauseOp.LongestMs));
        replies.Send(op, OpStatus.Ok, name, [StepResult.Done], "");
    }

    public void End(WaitingOp op, ResumeOp step)
    {
        if (_standing.RemoveAll(p => p.Name == step.Pause && p.Entity == op.By.Entity) == 0)
        {
            replies.Send(op, OpStatus.NotFound, Eversion.Zero, [], "the pause has ended before");
            return;
        }

        replies.Send(op, OpStatus.Ok, step.Pause, [StepResult.Done], "");
        Release();
    }

    /// <returns>False if no pause applies to the operation.</returns>
    public bool TryHold(WaitingOp op)
    {
        if (_standing.Count == 0 || !IsPaused(op, _newest))
        {
            return false;
        }

        _held.Add((op, _newest));
        return true;
    }

    public void OnTick()
    {
        if (_standing.Count > 0 && _standing.RemoveAll(p => p.UntilMs <= pg.NowMs) > 0)
        {
            Release();
        }
    }

    public void Clear()
    {
        _standing.Clear();
        _held.Clear();
    }

    private bool IsPaused(WaitingOp op, ulong newest)
    {
        string ns = StripesNamespace.OwnerOf(op.Op.Object!.Namespace);
        return _standing.Exists(p => p.Name.Version <= newest && p.Namespaces.Contains(ns));
    }

    private void Release()
    {
        List<(WaitingOp Op, ulong Newest)> held = _held;
        _held = [];
        foreach ((WaitingOp op, ulong newest) in held)
        {
            if (IsPaused(op, newest))
            {
                _held.Add((op, newest));
            }
            else
            {
                gates.Enter(op, op.Op.Object!.Family);
            }
        }
    }

    private sealed record Pause(Eversion Name, RequestId Request, string Entity, HashSet<string> Namespaces, long UntilMs);
}
