using Cairn.Store.Wal;

namespace Cairn.Store.Tests.Faults;

/// <summary>
/// Blocks matching storage calls until they are released, and then passes them to the previous
/// <see cref="FaultStorage.Fault"/> hook.
/// </summary>
internal sealed class CallBlocker : IDisposable
{
    private static readonly TimeSpan MaxWait = Hang.Limit;
    private readonly SemaphoreSlim _reached = new(0);
    private readonly ManualResetEventSlim _released = new();

    public CallBlocker(FaultStorage storage, Func<DiskCall, string, bool> predicate)
    {
        Action<DiskCall, string>? previous = storage.Fault;
        storage.Fault = (call, name) =>
        {
            if (!_released.IsSet && predicate(call, name))
            {
                _reached.Release();
                _released.Wait();
            }

            previous?.Invoke(call, name);
        };
    }

    /// <summary>Whether the file is an active WAL file rather than a spare.</summary>
    public static bool IsWal(string name) =>
        name.StartsWith(WalFormat.DirectoryName, StringComparison.Ordinal)
        && !name.Contains(WalFormat.SparePrefix, StringComparison.Ordinal);

    /// <summary>Completes once for each blocked call.</summary>
    /// <exception cref="TimeoutException">No matching call was made in time.</exception>
    public async Task WaitUntilBlockedAsync()
    {
        if (!await _reached.WaitAsync(MaxWait))
        {
            throw new TimeoutException($"no matching call within {MaxWait}");
        }
    }

    public void Release() => _released.Set();

    public void Dispose()
    {
        _reached.Dispose();
        _released.Dispose();
    }
}
