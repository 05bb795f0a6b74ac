namespace Cairn.Backups.Operations;

/// <summary>
/// The locks of some chains in one target. Their loss does not stop a backup, but it must then check its result.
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

    /// <summary>Asks the cluster whether all locks have been held without interruption.</summary>
    public async Task<bool> AreHeldAsync(CancellationToken token)
    {
        try
        {
            foreach (IObjectLock held in _held)
            {
                await held.RenewAsync(token);
            }

            return true;
        }
        catch (Exception e) when (e is LockLostException or ObjectNotFoundException)
        {
            return false;
        }
    }

    public async ValueTask DisposeAsync()
    {
        foreach (IObjectLock held in _held)
        {
            await held.DisposeAsync();
        }

        _held.Clear();
    }
}
