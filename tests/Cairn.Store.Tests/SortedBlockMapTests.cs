using Cairn.Store.Index;

namespace Cairn.Store.Tests;

public sealed class SortedBlockMapTests
{
    /// <summary>
    /// Uses the keys of a log that grows at its end and is trimmed at its start, with other keys before, within and
    /// after it.
    /// </summary>
    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    public void The_map_behaves_like_a_sorted_dictionary(int seed)
    {
        var random = new Random(seed);
        var blocks = new SortedBlockMap<string, int, NameComparer>();
        var model = new SortedDictionary<string, int>(StringComparer.Ordinal);
        string from = FormatKey(1000);
        int logHead = 0;
        for (int step = 0; step < 20_000; step++)
        {
            string key = FormatKey(random.Next(3000));
            switch (random.Next(10))
            {
                case < 4:
                    key = FormatKey(1000 + logHead++);
                    Set(blocks, model, key, step);
                    break;
                case 4:
                    Set(blocks, model, key, step);
                    break;
                case 5:
                    Assert.Equal(model.Remove(key, out int expected), blocks.Remove(key, out int removed));
                    Assert.Equal(expected, removed);
                    break;
                case < 9:
                    string to = FormatKey(1000 + Math.Max(0, logHead - random.Next(700)));
                    string? first = model.Keys.FirstOrDefault(k => string.CompareOrdinal(k, from) >= 0);
                    bool isBefore = first is not null && string.CompareOrdinal(first, to) < 0;
                    Assert.Equal(isBefore, blocks.TryRemoveFirstInRange(from, to, out int value));
                    Assert.Equal(isBefore ? model[first!] : 0, value);
                    _ = isBefore && model.Remove(first!);
                    break;
                default:
                    Assert.Equal(
                        model.TryGetValue(key, out int expectedValue),
                        blocks.TryGet(key, out int actualValue)
                    );
                    Assert.Equal(expectedValue, actualValue);
                    Assert.Equal(
                        model.Keys.FirstOrDefault(k => string.CompareOrdinal(k, key) >= 0),
                        blocks.TryGetLowerBound(key, out string next) ? next : null
                    );
                    break;
            }

            Assert.Equal(model.Count, blocks.Count);
            if (step % 1000 == 0)
            {
                Assert.Equal(model, blocks.EnumerateAll());
                Assert.Equal(model.Where(e => string.CompareOrdinal(e.Key, key) >= 0), blocks.EnumerateFrom(key));
            }
        }

        Assert.Equal(model, blocks.EnumerateAll());
    }

    private static string FormatKey(int number) =>
        number.ToString("d8", System.Globalization.CultureInfo.InvariantCulture);

    private static void Set(
        SortedBlockMap<string, int, NameComparer> blocks,
        SortedDictionary<string, int> model,
        string key,
        int value
    )
    {
        blocks.GetOrAddRef(key, out bool isNew) = value;
        Assert.Equal(!model.ContainsKey(key), isNew);
        model[key] = value;
    }
}
