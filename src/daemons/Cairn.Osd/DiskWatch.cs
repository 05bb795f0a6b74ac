namespace Cairn.Osd;

/// <summary>
/// Notices when the disk hangs. An OSD that waits for its disk still answers heartbeats, so that nobody takes over its PGs, and all writes
/// to them would wait for ever.
/// </summary>
/// <param name="ticksMax">
/// After how many seconds the disk counts as hanging. Time in which the whole process stood still does not count.
/// </param>
internal sealed class DiskWatch(int ticksMax)
{
    private ulong _durable;
    private int _tenths;

    /// <summary>Checks the disk. Called every second.</summary>
    /// <param name="durable">The number of the last transaction that is on the disk.</param>
    /// <param name="hasPending">Whether further transactions wait to get there.</param>
    /// <param name="isLocked">
    /// Whether somebody holds the store's lock, so that new transactions wait. The disk may hang while the lock is held. But removing a
    /// large PG also takes long, so that such time counts only a tenth.
    /// </param>
    /// <returns>Whether the disk hangs.</returns>
    public bool IsHung(ulong durable, bool hasPending, bool isLocked)
    {
        _tenths = (hasPending || isLocked) && durable == _durable ? _tenths + (isLocked ? 1 : 10) : 0;
        _durable = durable;
        return _tenths > 10 * ticksMax; // The first check proves nothing: the transaction may have only just arrived.
    }
}
