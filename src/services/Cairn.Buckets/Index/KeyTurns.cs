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

    /// <summary>Puts a turn at the end of a key's line, and returns the end of the turn before it.</summary>
    private Task Append(string key, Task end)
    {
        lock (_gate)
        {
            Task previous = _lastTurns.GetValueOrDefault(key, Task.CompletedTask);
            _lastTurns[key] = end;
            return previous;
        }
    }

    /// <summary>The turn of one transaction. Once it has been taken, it lasts until it is disposed.</summary>
    internal sealed class Turn(KeyTurns turns, string key) : IDisposable
    {
        private TaskCompletionSource? _end;

        /// <summary>Takes the turn only if others already take turns on the key.</summary>
        public Task TakeIfContendedAsync(CancellationToken token) =>
            turns.IsContended(key) ? TakeAsync(token) : Task.CompletedTask;

        /// <summary>Waits for the earlier turns on the key, unless this one has already been taken.</summary>
        public Task TakeAsync(CancellationToken token)
        {
            if (_end is not null)
            {
                return Task.CompletedTask;
            }

            _end = new TaskCompletionSource();
            return turns.Append(key, _end.Task).WaitAsync(token);
        }

        public void Dispose()
        {
            if (_end is null)
            {
                return;
            }

            // The entry stays if a later turn has replaced this one.
            turns._lastTurns.TryRemove(KeyValuePair.Create(key, _end.Task));
            _end.TrySetResult();
        }
    }
}
