using System.Numerics;

namespace Cairn.Simulation.Randomness;

/// <summary>
/// The source of all randomness in a simulation. The same seed gives the same numbers on every host and .NET version.
/// </summary>
/// <remarks>Source: Blackman and Vigna, xoshiro256** 1.0, seeded with SplitMix64.</remarks>
public sealed class SeededRandom
{
    // The names of the state words follow the reference implementation, in which they are s[0] to s[3].
    private ulong _s0;
    private ulong _s1;
    private ulong _s2;
    private ulong _s3;

    public SeededRandom(ulong seed)
    {
        _s0 = SplitMix(ref seed);
        _s1 = SplitMix(ref seed);
        _s2 = SplitMix(ref seed);
        _s3 = SplitMix(ref seed);
    }

    /// <summary>Creates an independent generator, so that one component's draws do not shift another's.</summary>
    public SeededRandom Fork() => new(NextULong());

    public ulong NextULong()
    {
        ulong result = BitOperations.RotateLeft(_s1 * 5, 7) * 9;
        ulong shifted = _s1 << 17;
        _s2 ^= _s0;
        _s3 ^= _s1;
        _s1 ^= _s2;
        _s0 ^= _s3;
        _s2 ^= shifted;
        _s3 = BitOperations.RotateLeft(_s3, 45);
        return result;
    }

    /// <summary>Returns a number from <paramref name="min"/> to <paramref name="max"/>, inclusive.</summary>
    public long NextInRange(long min, long max)
    {
        ulong count = (ulong)(max - min + 1);
        return min + (long)(NextULong() % count);
    }

    public int NextBelow(int count) => (int)NextInRange(0, count - 1);

    /// <summary>Returns true with the given probability. It draws a number even if the probability is 0 or 1.</summary>
    public bool NextBool(double probability)
    {
        // A double has 53 significant bits, so the top 53 bits of a draw give an exact fraction in [0, 1).
        double fraction = (NextULong() >> 11) * (1.0 / (1UL << 53));
        return fraction < probability;
    }

    public T Pick<T>(IReadOnlyList<T> items) => items[NextBelow(items.Count)];

    /// <summary>Picks each of the items with the given probability, and keeps their order.</summary>
    public List<T> PickSome<T>(IEnumerable<T> items, double probability)
    {
        List<T> picked = [];
        foreach (T item in items)
        {
            if (NextBool(probability))
            {
                picked.Add(item);
            }
        }

        return picked;
    }

    public void Shuffle<T>(IList<T> items)
    {
        for (int i = items.Count - 1; i > 0; i--)
        {
            int j = NextBelow(i + 1);
            (items[i], items[j]) = (items[j], items[i]);
        }
    }

    private static ulong SplitMix(ref ulong state)
    {
        state += 0x9e3779b97f4a7c15;
        ulong z = state;
        z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9;
        z = (z ^ (z >> 27)) * 0x94d049bb133111eb;
        return z ^ (z >> 31);
    }
}
