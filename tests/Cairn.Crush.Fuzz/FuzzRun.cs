using Cairn.Crush.Mapping;

namespace Cairn.Crush.Fuzz;

/// <summary>Runs a sequence of cases from a seed. Each case can be reproduced from its number alone.</summary>
public sealed class FuzzRun(int seed)
{
    private static readonly MapFormat[] Forms = Enum.GetValues<MapFormat>();

    public long Accepted { get; private set; }

    /// <summary>Creates the format and bytes of a case.</summary>
    public (MapFormat Form, byte[] Bytes) CreateCase(long number)
    {
        var random = new Random(HashCode32((uint)seed, number));
        MapFormat form = Forms[random.Next(Forms.Length)];
        IReadOnlyList<byte[]> seeds = SeedCorpus.Get(form);
        byte[] original = seeds[random.Next(seeds.Count)];
        byte[] other = seeds[random.Next(seeds.Count)];
        return (form, new Mutator(random).Mutate(form, original, other));
    }

    /// <exception cref="FuzzFailureException">
    /// The case failed. The message starts with its number and format.
    /// </exception>
    public void Run(long number)
    {
        (MapFormat form, byte[] bytes) = CreateCase(number);
        try
        {
            bool isAccepted = MapPropertyChecker.Run(form, bytes);
            if (isAccepted)
            {
                Accepted++;
            }
        }
        catch (Exception e)
        {
            throw new FuzzFailureException(
                $"seed {seed} case {number} ({form}): {e.GetType().Name}: {e.Message}\n{e.StackTrace}"
            );
        }
    }

    // System.HashCode cannot derive the seed of a case, because it is randomized per process.
    private static int HashCode32(uint seed, long number) =>
        (int)CrushHash.Hash(seed, (uint)number, (uint)(number >> 32));
}
