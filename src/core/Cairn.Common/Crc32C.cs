using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using System.Runtime.Intrinsics.X86;
using Cairn.Common.Checksums;

namespace Cairn.Common;

/// <summary>CRC-32C (Castagnoli), the checksum used for all data that Cairn stores or sends.</summary>
/// <remarks>
/// Reflected polynomial 0x82F63B78, initial value and final XOR 0xFFFFFFFF, as in iSCSI (RFC 3720): "123456789" gives
/// 0xE3069283.
/// </remarks>
public static unsafe class Crc32C
{
    /// <summary>The native kernel consumes whole groups of this size.</summary>
    private const int NativeGroupBytes = 128;

    /// <summary>
    /// The native executable's replacement for <see cref="FoldingCrc32C.Update256"/>, or null. It is set at startup.
    /// </summary>
    public static delegate* unmanaged<uint, byte*, nint, uint> NativeKernel { get; set; }

    public static uint Compute(ReadOnlySpan<byte> data) => Append(0, data);

    /// <summary>
    /// Returns the CRC of the data that <paramref name="crc"/> covers, followed by <paramref name="data"/>.
    /// </summary>
    public static uint Append(uint crc, ReadOnlySpan<byte> data)
    {
        // A finished CRC is the inverse of the running state.
        uint state = ~crc;

        // The fastest available kernel consumes whole groups of bytes, and advances the span past them.
        if (data.Length >= FoldingCrc32C.MinBytes && NativeKernel != null)
        {
            state = UpdateNative(state, ref data);
        }
        else if (Pclmulqdq.V512.IsSupported && data.Length >= FoldingCrc32C.MinWideBytes)
        {
            state = FoldingCrc32C.Update512(state, ref data);
        }
        else if (Pclmulqdq.V256.IsSupported && data.Length >= FoldingCrc32C.MinBytes)
        {
            state = FoldingCrc32C.Update256(state, ref data);
        }
        else if (InterleavedCrc32C.IsSupported && data.Length >= InterleavedCrc32C.MinBytes)
        {
            state = InterleavedCrc32C.Update(state, ref data);
        }

        // The serial code handles the remaining bytes, which are all of them if no kernel applied.
        return ~UpdateSerial(state, data);
    }

    /// <summary>
    /// The plain serial version, in which each instruction waits for the previous one. It is the reference for the
    /// faster ones.
    /// </summary>
    internal static uint UpdateSerial(uint state, ReadOnlySpan<byte> data)
    {
        ReadOnlySpan<ulong> words = MemoryMarshal.Cast<byte, ulong>(data);
        foreach (ulong word in words)
        {
            state = BitOperations.Crc32C(state, word);
        }

        ReadOnlySpan<byte> tail = data[(words.Length * sizeof(ulong))..];
        foreach (byte b in tail)
        {
            state = BitOperations.Crc32C(state, b);
        }

        return state;
    }

    /// <summary>Consumes all full groups with the native kernel, and advances the span past them.</summary>
    /// <remarks>
    /// If this method were inlined, the frame for a native call would be set up for short inputs too.
    /// </remarks>
    [MethodImpl(MethodImplOptions.NoInlining)]
    private static uint UpdateNative(uint state, ref ReadOnlySpan<byte> data)
    {
        int length = data.Length - (data.Length % NativeGroupBytes);
        fixed (byte* start = data)
        {
            data = data[length..];
            return NativeKernel(state, start, length);
        }
    }
}
