namespace Cairn.Store.Engine;

/// <summary>
/// The object of the store's lock, with a right of way for clients. Threads that clients wait for take the lock with <see cref="Enter"/>.
/// Background work takes it with <c>lock</c>. Where it does so again and again, it lets the others in between.
/// </summary>
internal sealed class StoreGate
{
    /// <summary>How many threads have ever found the lock taken.</summary>
    private long _asked;

    /// <summary>How many of them have had the lock since. The lock guards this.</summary>
    private long _admitted;

    /// <summary>Whether anybody waits in <see cref="Enter"/>.</summary>
    public bool IsWantedByOthers => Volatile.Read(ref _admitted) < Volatile.Read(ref _asked);

    /// <summary>Takes the lock until the result is disposed.</summary>
    public Hold Enter()
    {
        if (!Monitor.TryEnter(this))
        {
            Interlocked.Increment(ref _asked);
            Monitor.Enter(this);
            Volatile.Write(ref _admitted, _admitted + 1);
        }

        return new Hold(this);
    }

    /// <summary>
    /// Lets one of those who wait have the lock first. .NET's monitors prefer a thread that is awake, which is the one that has just left
    /// the lock: without this, writes waited 10 ms for the destager, twice a second. A checkpoint takes turns by time instead. While many
    /// write all the time, this would make it so long that the next start has far more WAL to read.
    /// </summary>
    public void LetOthersIn()
    {
        long admitted = Volatile.Read(ref _admitted);
        while (IsWantedByOthers && Volatile.Read(ref _admitted) == admitted)
        {
            Thread.Yield();
        }
    }

    public readonly ref struct Hold(StoreGate gate)
    {
        public void Dispose() => Monitor.Exit(gate);
    }
}
