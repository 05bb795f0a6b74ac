namespace Cairn.Osd;

/// <summary>
/// Detects a hung disk. An OSD that is blocked on its disk still answers heartbeats, so no other OSD would take over its PGs, and all
/// writes to them would block forever.
/// </summary>
/// <param name="timeoutSeconds">
/// The number of seconds after which the disk is considered hung, excluding time during which the entire process was paused.
/// </param>
internal sealed class DiskWatchdog(int timeoutSeconds)
{
    private ulong _durable;
    private int _stalledTenths;

    /// <summary>Checks the disk. Called every second.</summary>
    /// <param name="durable">The sequence number of the last durable transaction.</param>
    /// <param name="hasPending">Whether more transactions are waiting to become durable.</param>
    /// <param name="isLocked">
    /// Whether the store's lock is held, which blocks new transactions. The disk may hang while the lock is held, but removing a large PG
    /// also takes a long time, so such time is weighted at one tenth.
    /// </param>
    /// <returns>Whether the disk is hung.</returns>
    public bool IsHung(ulong durable, bool hasPending, bool isLocked)
    {
        _stalledTenths = (hasPending || isLocked) && durable == _durable ? _stalledTenths + (isLocked ? 1 : 10) : 0;
        _durable = durable;
        return _stalledTenths > 10 * timeoutSeconds; // The first check proves nothing: the transaction may have only just arrived.
    }
}
