using Cairn.Store.Extents;

namespace Cairn.Store.Tests;

public sealed class ChunkNumberSetTests
{
    [Fact]
    public void Adding_and_removing_numbers_matches_a_sorted_set()
    {
        var random = new Random(7);
        var numbers = new ChunkNumberSet();
        var expected = new SortedSet<uint>();
        for (int i = 0; i < 5000; i++)
        {
            uint number = (uint)random.Next(1, 60);
            Assert.Equal(expected.Contains(number), numbers.Contains(number));
            if (expected.Add(number))
            {
                numbers.Add(number);
            }
            else
            {
                expected.Remove(number);
                numbers.Remove(number);
            }

            uint first = (uint)random.Next(60);
            uint last = (uint)random.Next(60, 70);
            Assert.Equal(expected, numbers.EnumerateAll());
            Assert.Equal(expected.GetViewBetween(first, last), numbers.EnumerateRange(first, last));
        }
    }

    [Fact]
    public void A_sequentially_written_object_has_a_single_range()
    {
        var numbers = new ChunkNumberSet();
        for (uint number = 1; number <= 1023; number++)
        {
            numbers.Add(number);
        }

        Assert.Equal([new ChunkNumberSet.NumberRange(1, 1023)], numbers.Ranges);
    }
}
