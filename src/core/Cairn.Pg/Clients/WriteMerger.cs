using Cairn.Objects.Operations;
using Cairn.Pg.Locking;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Clients;

/// <summary>
/// Chooses the queued writes that are executed together with the write before them. An erasure-coded object has one
/// write in flight at a time, so this is its group commit: the merged writes share one read of old data, one encoding
/// and one transaction on each shard, and adjacent ones add up to whole stripes, which need no read.
/// </summary>
/// <remarks>
/// The followers stay in the object's queue until they are logged. If anything prevents that, such as an error or the
/// end of the interval, they are therefore ordinary waiting operations.
/// </remarks>
internal static class WriteMerger
{
    /// <summary>Larger groups would save little, and would delay the reply to their first write.</summary>
    private const long MaxBytes = 4 << 20;

    /// <summary>
    /// Separates a write from its followers permanently. They stay in the queue. An error of a group may be caused by any
    /// of its writes, and must not fail the others.
    /// </summary>
    public static void Separate(WaitingOp op)
    {
        op.MustRunAlone = true;
        SetFollowers(op, []);
    }

    /// <summary>Sets the followers of a write that is about to be executed.</summary>
    /// <param name="mayRun">Whether a queued write would be executed now, if it were the first in its queue.</param>
    public static void UpdateFollowers(WaitingOp op, ObjectLockState lockState, Func<WaitingOp, bool> mayRun)
    {
        IReadOnlyList<WaitingOp> candidates = FindCandidates(op, lockState, mayRun);

        // The old data has been gathered for the present group, so writes that have arrived since do not join it.
        bool hasBegun = op.BackendState is not null;
        if (hasBegun && op.Followers.SequenceEqual(candidates.Take(op.Followers.Count)))
        {
            return;
        }

        SetFollowers(op, candidates);
    }

    /// <summary>Changes a group, and discards what the backend has planned and gathered for the previous one.</summary>
    private static void SetFollowers(WaitingOp op, IReadOnlyList<WaitingOp> followers)
    {
        op.Followers = followers;
        op.BackendState = null;
    }

    private static bool IsPlainWrite(WaitingOp op) => op.Op.Steps is [WriteOp { Data.IsEmpty: false }];

    private static long GetBytes(WaitingOp plainWrite) => plainWrite.Op.Steps[0].PayloadBytes;

    /// <summary>Returns the writes at the front of the queue, up to the first operation that cannot be merged.</summary>
    private static List<WaitingOp> FindCandidates(WaitingOp op, ObjectLockState lockState, Func<WaitingOp, bool> mayRun)
    {
        List<WaitingOp> candidates = [];
        if (op.MustRunAlone || !IsPlainWrite(op))
        {
            return candidates;
        }

        long bytes = GetBytes(op);
        foreach (WaitingOp next in lockState.Waiting)
        {
            // A write leaves the queue only after its first execution.
            if (next == op)
            {
                continue;
            }

            if (!CanFollow(next, op, candidates) || !mayRun(next))
            {
                break;
            }

            bytes += GetBytes(next);
            if (bytes > MaxBytes)
            {
                break;
            }

            candidates.Add(next);
        }

        return candidates;
    }

    private static bool CanFollow(WaitingOp next, WaitingOp first, List<WaitingOp> followers)
    {
        if (followers.Count >= RepOp.MaxMerged || !IsPlainWrite(next))
        {
            return false;
        }

        // The memory of a group is charged to the sender of its first write.
        if (next.Client.Entity != first.Client.Entity)
        {
            return false;
        }

        bool isResendOfMember = next.Id == first.Id || followers.Exists(follower => follower.Id == next.Id);
        return !isResendOfMember;
    }
}
