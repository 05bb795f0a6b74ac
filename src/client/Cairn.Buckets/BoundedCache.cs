using System.Collections.Concurrent;

namespace Cairn.Buckets;

/// <summary>A cache that starts again when it is full. That suffices for values that are cheap to get again.</summary>
public sealed class BoundedCache<T>(int capacity)
    where T : class
{
    private readonly ConcurrentDictionary<string, T> _values = new();

    public T? Find(string key) => _values.GetValueOrDefault(key);

    public T Add(string key, T value)
    {
        if (_values.Count >= capacity)
        {
            _values.Clear();
        }

        return _values[key] = value;
    }
}
