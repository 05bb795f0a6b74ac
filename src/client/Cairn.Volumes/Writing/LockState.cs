using Cairn.Client;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes.Writing;

internal enum LockPhase
{
    /// <summary>The holder has no right to the lock yet. Its first write asks for it.</summary>
    Reading,

    /// <summary>The holder is the writer or its successor, but has not written through this handle.</summary>
    Entitled,

    /// <summary>The OSDs accept writes that carry <see cref="LockState.Generation"/>.</summary>
    Writing,

    /// <summary>The generation has ended. The writes in flight are abandoned, and a new one is claimed.</summary>
    Suspended,

    /// <summary>The holder will never write through this handle again.</summary>
    Lost,
}

/// <summary>
/// The client's side of an attachment, as a pure state machine. Its inputs are the monitors' replies, new maps and the
/// OSDs' rejections. <see cref="ExclusiveLock"/> sends the commands that each phase calls for.
/// </summary>
/// <remarks>
/// Only <see cref="LockPhase.Reading"/> may ask to displace another writer, and no transition leads back to it. A
/// holder that has lost the lock therefore never takes it back, even if the monitors have forgotten the loss.
/// </remarks>
/// <param name="IsJob">Whether the holder runs a job, which needs one uninterrupted generation.</param>
/// <param name="Generation">The epoch in which the lock was last granted, or 0.</param>
internal sealed record LockState(LockPhase Phase, bool IsJob, long Generation = 0)
{
    /// <summary>Returns the intent with which to ask the monitors for the lock.</summary>
    public LockIntent ChooseIntent(LockIntent wanted) =>
        Phase == LockPhase.Reading || wanted == LockIntent.Succeed ? wanted : LockIntent.Claim;

    /// <summary>The monitors have made the holder the writer or its successor.</summary>
    public LockState OnGranted() => Phase == LockPhase.Reading ? To(LockPhase.Entitled) : this;

    /// <summary>The map shows the holder's new generation, and the OSDs reject all earlier ones.</summary>
    public LockState OnBarrierPassed(long generation) =>
        Phase is LockPhase.Entitled or LockPhase.Suspended ? new LockState(LockPhase.Writing, IsJob, generation) : this;

    /// <summary>A holder that has never had a right to the lock may ask again. Any other has lost that right.</summary>
    public LockState OnRefused() => Phase == LockPhase.Reading ? this : OnLost();

    public LockState OnLost() => To(LockPhase.Lost);

    /// <summary>The client has looked at a map that is at least as new as the last grant.</summary>
    public LockState OnMap(LockObservation map) =>
        Phase switch
        {
            LockPhase.Entitled when map.IsFenced => OnLost(),
            LockPhase.Writing when map.Generation != Generation => OnWriteRejected(map),
            _ => this,
        };

    /// <summary>
    /// The OSDs reject the current generation. A move or a flatten also causes that, so the monitors decide in case of
    /// doubt. A takeover that the map shows needs no quorum to be reported.
    /// </summary>
    public LockState OnWriteRejected(LockObservation map)
    {
        if (Phase is not (LockPhase.Writing or LockPhase.Suspended))
        {
            return this;
        }

        bool isTakenOver = map.IsFenced || (map.Generation is null && map.HasOwners);
        return IsJob || isTakenOver ? OnLost() : To(LockPhase.Suspended);
    }

    private LockState To(LockPhase phase) => this with { Phase = phase };
}

/// <summary>What one cluster map shows about an attachment.</summary>
/// <param name="Generation">Its generation, or null if it is not a writer.</param>
/// <param name="HasOwners">Whether the volume has any writer. A volume that has been moved leaves none behind.</param>
internal readonly record struct LockObservation(long? Generation, bool IsFenced, bool HasOwners)
{
    public static LockObservation Of(NamespaceLock state, ulong client, ulong attachment)
    {
        bool IsOwn(NamespaceLockOwner owner) => owner.ClientId == client && owner.Attachment == attachment;

        NamespaceLockOwner? ownEntry = state.Owners.FirstOrDefault(IsOwn);
        return new LockObservation(ownEntry?.Epoch, state.FencedOwners.Any(IsOwn), state.Owners.Count > 0);
    }
}
