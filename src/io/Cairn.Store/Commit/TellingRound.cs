namespace Cairn.Store.Commit;

/// <summary>
/// Counts the submitters that await a commit and are being told of it. They often submit again at once, so the next batch waits for them.
/// The commit queue's lock guards this.
/// </summary>
internal sealed class TellingRound
{
    /// <summary>
    /// Up to this number, waiters are told by one thread, which then writes what they have submitted. With more it is faster if several
    /// threads tell them while the commit thread writes.
    /// </summary>
    public const int WaitersTogether = 64;

    /// <summary>
    /// How long the commit thread waits for those being told. The code behind their <c>await</c> may work for long, or wait for what it has
    /// just submitted.
    /// </summary>
    public static readonly TimeSpan Longest = TimeSpan.FromMilliseconds(1);

    /// <summary>While many waiters are being told, the commit thread starts once this many transactions are queued.</summary>
    private const int WorthSync = 16;

    private int _untold;

    /// <summary>The number of the current round. Waiters of earlier rounds no longer count.</summary>
    public long Number { get; private set; }

    /// <summary>Whether there are so few submitters that one thread should both tell them and write the next batch.</summary>
    public bool AreFew { get; private set; }

    public bool IsOver => _untold == 0;

    /// <summary>Whether a batch of this many transactions should wait for the submitters that are being told.</summary>
    public bool HoldsBack(int gathered) => _untold > 0 && (AreFew || gathered < WorthSync);

    /// <summary>Whether the transaction that was just added is the one that ends <see cref="HoldsBack"/>.</summary>
    public bool LetsGoAt(int gathered) => !AreFew && gathered == WorthSync;

    public void Add(int waiters, int waitingTransactions)
    {
        _untold += waiters;
        AreFew = _untold + waitingTransactions <= WaitersTogether;
    }

    public void Remove(WaiterBatch told) => _untold -= told.Round == Number ? told.Count : 0;

    public void BeginNext() => (Number, _untold) = (Number + 1, 0);
}
