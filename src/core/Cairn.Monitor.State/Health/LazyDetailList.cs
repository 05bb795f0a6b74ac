using System.Collections;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// A list of detail lines that are formatted only when read. Of 300,000 unhealthy PGs, the health report shows only
/// fifty.
/// </summary>
internal sealed class LazyDetailList<T>(IReadOnlyList<T> items, Func<T, string> describe) : IReadOnlyList<string>
{
    public int Count => items.Count;

    public string this[int index] => describe(items[index]);

    public IEnumerator<string> GetEnumerator() => items.Select(describe).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}
