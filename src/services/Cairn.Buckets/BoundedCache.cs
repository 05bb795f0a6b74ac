using System.Collections.Concurrent;

namespace Cairn.Buckets;

/// <summary>A cache that is cleared when it is full. That suffices for values that are cheap to get again.</summary>
public sealed class BoundedCache<T>(int capacity)
    where T : class
{
    private readonly ConcurrentDictionary<string, T> _values = new();

    public T? Find(string key) => _values.GetValueOrDefault(key);

    /// <summary>Caches a value, and returns it.</summary>
    public T Add(string key, T value)
    {
        if (_values.Count >= capacity)
        {
            _values.Clear();
        }

        _values[key] = value;
        return value;
    }
}
