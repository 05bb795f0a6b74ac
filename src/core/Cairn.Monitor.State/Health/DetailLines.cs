using System.Collections;

namespace Cairn.Monitor.State.Health;

/// <summary>A list of detail lines that are formatted only when read. Of 300,000 unhealthy PGs, health shows only fifty.</summary>
internal sealed class DetailLines<T>(IReadOnlyList<T> things, Func<T, string> describe) : IReadOnlyList<string>
{
    public int Count => things.Count;

    public string this[int index] => describe(things[index]);

    public IEnumerator<string> GetEnumerator() => things.Select(describe).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}
