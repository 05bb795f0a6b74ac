using System.Buffers;

namespace Cairn.Common;

/// <summary>
/// Every pool reports the buffers that it gets back to this class, which overwrites them in tests. A released buffer
/// otherwise keeps its content until it happens to be reused, so code that still reads it would fail only rarely, and
/// only under load.
/// </summary>
public static class BufferRelease
{
    /// <summary>
    /// The environment variable that makes the executable set <see cref="IsPoisoning"/>, if its value is 1.
    /// </summary>
    public const string PoisonVariable = "CAIRN_POISON_BUFFERS";

    public const byte PoisonByte = 0xDB;

    /// <summary>
    /// Whether released buffers are filled with <see cref="PoisonByte"/>. It is set once, when the process starts.
    /// </summary>
    public static bool IsPoisoning { get; set; }

    /// <summary>
    /// Reports that a buffer's content is no longer valid. A pool must call this before it offers the buffer again.
    /// </summary>
    public static void OnReleased(Span<byte> buffer)
    {
        if (IsPoisoning)
        {
            buffer.Fill(PoisonByte);
        }
    }

    /// <summary>Returns an array to <see cref="ArrayPool{T}.Shared"/>.</summary>
    public static void ReturnToSharedPool(byte[] array) => ReturnToSharedPool(array, array.Length);

    /// <summary>
    /// Returns an array of which only the start was used. Poisoning the rest would only slow the tests down.
    /// </summary>
    public static void ReturnToSharedPool(byte[] array, int usedBytes)
    {
        OnReleased(array.AsSpan(0, usedBytes));
        ArrayPool<byte>.Shared.Return(array);
    }
}
