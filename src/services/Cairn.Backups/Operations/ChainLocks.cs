namespace Cairn.Backups.Operations;

/// <summary>
/// The locks of some chains in one target. They only avoid duplicate work, so their loss does not stop a backup.
/// </summary>
/// <remarks>
/// The key of an operation cannot replace them. It is free as soon as the operation is canceled, although the runner
/// writes to the target until it learns of that.
/// </remarks>
internal sealed class ChainLocks : IAsyncDisposable
{
    private readonly List<IObjectLock> _held = [];

    /// <summary>Takes all locks in the order of their chains, so that two groups cannot wait for each other.</summary>
    /// <param name="take">Takes the lock of one chain, or returns null if it is held.</param>
    /// <returns>Null if one of the locks is held. None is then taken.</returns>
    public static async Task<ChainLocks?> TakeAsync(IEnumerable<string> chains, Func<string, Task<IObjectLock?>> take)
    {
        ChainLocks locks = new();
        bool isComplete = false;
        try
        {
            foreach (string chain in chains.Order(StringComparer.Ordinal))
            {
                IObjectLock? held = await take(chain);
                if (held is null)
                {
                    return null;
                }

                locks._held.Add(held);
            }

            isComplete = true;
            return locks;
        }
        finally
        {
            if (!isComplete)
            {
                await locks.DisposeAsync();
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (IObjectLock held in _held)
        {
            await held.DisposeAsync();
        }
    }
}
