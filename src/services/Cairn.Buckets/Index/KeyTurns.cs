using System.Collections.Concurrent;

namespace Cairn.Buckets.Index;

/// <summary>
/// Lets the transactions of one process take turns on a key for which they compete. Only one of them can win each round, so
/// their cost would otherwise grow with the square of their number. No guarantee rests on this. It is thread-safe.
/// </summary>
internal sealed class KeyTurns
{
    /// <summary>The end of the last turn that has been given out, for each key that has any.</summary>
    private readonly ConcurrentDictionary<string, Task> _lastTurns = new(concurrencyLevel: 1, capacity: 1);

    private readonly Lock _gate = new();

    public bool IsContended(string key) => _lastTurns.ContainsKey(key);

    /// <summary>Waits for the earlier turns on a key. The turn lasts until the result is disposed.</summary>
    public async Task<IDisposable> WaitAsync(string key, CancellationToken token)
    {
        Turn turn = new(this, key);
        Task previous;
        lock (_gate)
        {
            previous = _lastTurns.GetValueOrDefault(key, Task.CompletedTask);
            _lastTurns[key] = turn.Ended;
        }

        try
        {
            await previous.WaitAsync(token);
            return turn;
        }
        catch (OperationCanceledException)
        {
            turn.Dispose();
            throw;
        }
    }

    private sealed class Turn(KeyTurns turns, string key) : IDisposable
    {
        private readonly TaskCompletionSource _ended = new();

        public Task Ended => _ended.Task;

        public void Dispose()
        {
            // The entry stays if a later turn has replaced this one.
            turns._lastTurns.TryRemove(KeyValuePair.Create(key, Ended));
            _ended.TrySetResult();
        }
    }
}
