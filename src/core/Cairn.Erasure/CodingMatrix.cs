using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;

namespace Cairn.Erasure;

/// <summary>
/// A matrix over GF(2^8) that computes some shards from others. Byte i of each output depends only on byte i of the
/// inputs, so any range of the shards can be computed by itself. It is immutable and thread-safe.
/// </summary>
public sealed unsafe class CodingMatrix
{
    /// <summary>The native kernel processes whole vectors of this size.</summary>
    private const int NativeVectorBytes = 32;

    /// <summary>Stored by column, which is the order of use.</summary>
    private readonly Coefficient[] _coefficients;

    internal CodingMatrix(byte[][] rows)
    {
        (Outputs, Inputs) = (rows.Length, rows[0].Length);
        _coefficients =
        [
            .. Enumerable.Range(0, Inputs).SelectMany(column => rows.Select(row => new Coefficient(row[column]))),
        ];
    }

    /// <summary>
    /// The native executable's replacement for the 256-bit multipliers, or null. It is set at startup.
    /// </summary>
    public static delegate* unmanaged<byte**, void*, nint, nint, nint, void> NativeKernel { get; set; }

    /// <summary>The number of shards that it reads.</summary>
    public int Inputs { get; }

    /// <summary>The number of shards that it computes.</summary>
    public int Outputs { get; }

    /// <summary>
    /// Overwrites the outputs. All buffers must have the same length, and only a sole output may also be an input.
    /// </summary>
    /// <exception cref="ArgumentException">The number of buffers is wrong, or their lengths differ.</exception>
    public void Apply(ReadOnlySpan<ReadOnlyMemory<byte>> inputs, ReadOnlySpan<Memory<byte>> outputs)
    {
        if (Gfni.V256.IsSupported)
        {
            Apply<GfniMultiplier>(inputs, outputs);
        }
        else if (Avx2.IsSupported)
        {
            Apply<Avx2Multiplier>(inputs, outputs);
        }
        else
        {
            Apply<Shuffle128Multiplier>(inputs, outputs);
        }
    }

    internal void Apply<T>(ReadOnlySpan<ReadOnlyMemory<byte>> inputs, ReadOnlySpan<Memory<byte>> outputs)
        where T : unmanaged, IMultiplier<T>
    {
        if (inputs.Length != Inputs || outputs.Length != Outputs)
        {
            throw new ArgumentException(
                $"expected {Inputs} inputs and {Outputs} outputs, not {inputs.Length} and {outputs.Length}"
            );
        }

        (int length, int count) = (inputs[0].Length, Inputs + Outputs);
        byte** buffers = stackalloc byte*[count];
        Pins pins = default;
        try
        {
            for (int i = 0; i < count; i++)
            {
                ReadOnlyMemory<byte> buffer = i < Inputs ? inputs[i] : outputs[i - Inputs];
                pins[i] =
                    buffer.Length == length
                        ? buffer.Pin()
                        : throw new ArgumentException("all shards must have the same length");
                buffers[i] = (byte*)pins[i].Pointer;
            }

            int whole = MultiplyWholeVectors<T>(buffers, length);
            Multiply<ByteMultiplier>(buffers, whole, length);
        }
        finally
        {
            for (int i = 0; i < count; i++)
            {
                pins[i].Dispose();
            }
        }
    }

    /// <returns>The number of bytes of each output that have been computed.</returns>
    private int MultiplyWholeVectors<T>(byte** buffers, int length)
        where T : unmanaged, IMultiplier<T>
    {
        if (NativeKernel == null)
        {
            length -= length % sizeof(T);
            Multiply<T>(buffers, 0, length);
            return length;
        }

        length -= length % NativeVectorBytes;
        fixed (Coefficient* coefficients = _coefficients)
        {
            NativeKernel(buffers, coefficients, Inputs, Outputs, length);
        }

        return length;
    }

    /// <summary>
    /// Computes two outputs in each pass, which share the loads, in blocks that stay in the cache between the passes.
    /// </summary>
    private void Multiply<T>(byte** buffers, int start, int end)
        where T : unmanaged, IMultiplier<T>
    {
        const int BlockBytes = 4096;
        fixed (Coefficient* coefficients = _coefficients)
        {
            for (; start < end; start += Math.Min(BlockBytes, end - start))
            {
                for (int row = 0; row < Outputs; row += 2)
                {
                    // A last single output is computed twice, which is cheaper than a second copy of the loop.
                    int second = Math.Min(row + 1, Outputs - 1);
                    MultiplyPair<T>(
                        buffers,
                        coefficients,
                        row,
                        second,
                        start,
                        start + Math.Min(BlockBytes, end - start)
                    );
                }
            }
        }
    }

    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void MultiplyPair<T>(
        byte** buffers,
        Coefficient* coefficients,
        nint first,
        nint second,
        nint start,
        nint end
    )
        where T : unmanaged, IMultiplier<T>
    {
        (nint inputs, nint outputs) = (Inputs, Outputs);
        for (nint at = start; at < end; at += sizeof(T))
        {
            T a = default,
                b = default;
            Coefficient* column = coefficients;
            for (nint input = 0; input < inputs; input++, column += outputs)
            {
                T bytes = Unsafe.ReadUnaligned<T>(buffers[input] + at);
                a = T.MultiplyAdd(a, bytes, column + first);
                b = T.MultiplyAdd(b, bytes, column + second);
            }

            Unsafe.WriteUnaligned(buffers[inputs + first] + at, a);
            Unsafe.WriteUnaligned(buffers[inputs + second] + at, b);
        }
    }

    /// <summary>An update of all data shards reads them twice, and reads and writes the parity.</summary>
    [InlineArray(2 * (ReedSolomon.MaxDataShards + ReedSolomon.MaxParityShards))]
    private struct Pins
    {
        private MemoryHandle _first;
    }
}
