using System.Globalization;
using System.Text;
using Cairn.Objects.Operations;
using Cairn.Simulation.Randomness;

namespace Cairn.Cluster.Tests.Soak;

/// <summary>
/// The simulator's mix of operations for one client, on objects that other clients also modify. Every value is unique,
/// so that a lost, repeated or stale one is detectable.
/// </summary>
public sealed class OperationMix(SeededRandom random, string client, int largeBytes)
{
    private int _values;

    /// <param name="isLarge">Whether the object spans several recovery chunks.</param>
    /// <param name="lastRead">
    /// What this client last read from the object. A comparison with it succeeds or fails depending on what the other
    /// clients did.
    /// </param>
    public IReadOnlyList<ObjectOp> Next(bool isLarge, ReadOnlyMemory<byte> lastRead) =>
        random.NextBelow(20) switch
        {
            < 6 => [new ReadOp(0, 0)],
            < 9 => [new WriteFullOp(NextValue(isLarge))],
            < 12 => [new AppendOp(NextSmallValue())],
            < 14 => [new WriteOp((ulong)random.NextBelow(isLarge ? largeBytes : 24), NextSmallValue())],
            14 => [new TruncateOp((ulong)random.NextBelow(isLarge ? largeBytes : 24))],
            15 => [new RemoveOp()],
            16 => [new SetXattrOp("mark", NextSmallValue()), new AppendOp(NextSmallValue())],
            17 => [new GetXattrOp("mark")],
            18 => [new CreateOp(Exclusive: true), new WriteFullOp(NextValue(isLarge))],
            _ => [new CompareExtentOp(0, lastRead), new WriteFullOp(NextValue(isLarge))],
        };

    private byte[] NextValue(bool isLarge) => isLarge ? NextLargeValue() : NextSmallValue();

    private byte[] NextSmallValue()
    {
        string text = string.Create(CultureInfo.InvariantCulture, $"{client}{_values};");
        _values++;
        return Encoding.ASCII.GetBytes(text);
    }

    private byte[] NextLargeValue()
    {
        byte[] value = NextSmallValue();
        byte[] all = new byte[largeBytes];
        for (int i = 0; i < all.Length; i += value.Length)
        {
            value.AsSpan(0, Math.Min(value.Length, all.Length - i)).CopyTo(all.AsSpan(i));
        }

        return all;
    }
}
