using System.Collections;

namespace Cairn.Monitor.State.Health;

/// <summary>A line for each of some things, written when it is read. Of 300,000 PGs that are unwell, health shows only fifty.</summary>
internal sealed class DetailLines<T>(IReadOnlyList<T> things, Func<T, string> describe) : IReadOnlyList<string>
{
    public int Count => things.Count;

    public string this[int index] => describe(things[index]);

    public IEnumerator<string> GetEnumerator() => things.Select(describe).GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}
