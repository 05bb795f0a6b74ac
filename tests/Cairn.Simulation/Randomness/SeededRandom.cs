using System.Numerics;

namespace Cairn.Simulation.Randomness;

/// <summary>
/// The source of all randomness in a simulation. The same seed gives the same numbers on every host and .NET version.
/// </summary>
/// <remarks>Source: Blackman and Vigna, xoshiro256** 1.0, seeded with SplitMix64.</remarks>
public sealed class SeededRandom
{
    private ulong _a,
        _b,
        _c,
        _d;

    public SeededRandom(ulong seed)
    {
        _a = SplitMix(ref seed);
        _b = SplitMix(ref seed);
        _c = SplitMix(ref seed);
        _d = SplitMix(ref seed);
    }

    /// <summary>Creates an independent generator, so that one component's draws do not shift another's.</summary>
    public SeededRandom Fork() => new(NextULong());

    public ulong NextULong()
    {
        ulong result = BitOperations.RotateLeft(_b * 5, 7) * 9;
        ulong t = _b << 17;
        _c ^= _a;
        _d ^= _b;
        _b ^= _c;
        _a ^= _d;
        _c ^= t;
        _d = BitOperations.RotateLeft(_d, 45);
        return result;
    }

    /// <summary>Returns a number from <paramref name="min"/> to <paramref name="max"/>, inclusive.</summary>
    public long NextInRange(long min, long max) => min + (long)(NextULong() % (ulong)(max - min + 1));

    public int NextBelow(int count) => (int)NextInRange(0, count - 1);

    public bool NextBool(double probability) => (NextULong() >> 11) * (1.0 / (1UL << 53)) < probability;

    public T Pick<T>(IReadOnlyList<T> items) => items[NextBelow(items.Count)];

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
        ulong z = state += 0x9e3779b97f4a7c15;
        z = (z ^ (z >> 30)) * 0xbf58476d1ce4e5b9;
        z = (z ^ (z >> 27)) * 0x94d049bb133111eb;
        return z ^ (z >> 31);
    }
}
