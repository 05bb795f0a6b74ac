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

    /// <summary>A block of this size stays in the CPU cache between the passes over it.</summary>
    private const int BlockBytes = 4096;

    /// <summary>The coefficients, stored column by column because that is the order in which they are used.</summary>
    private readonly Coefficient[] _coefficients;

    /// <param name="rows">For each output, its coefficient for each input.</param>
    internal CodingMatrix(byte[][] rows)
    {
        Outputs = rows.Length;
        Inputs = rows[0].Length;
        _coefficients = new Coefficient[Inputs * Outputs];
        for (int column = 0; column < Inputs; column++)
        {
            for (int row = 0; row < Outputs; row++)
            {
                _coefficients[(column * Outputs) + row] = new Coefficient(rows[row][column]);
            }
        }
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

    /// <summary>
    /// Multiplies this matrix by the input shards and stores the products in the output shards, with the vector
    /// instructions of <typeparamref name="T"/>. The buffers are pinned meanwhile.
    /// </summary>
    internal void Apply<T>(ReadOnlySpan<ReadOnlyMemory<byte>> inputs, ReadOnlySpan<Memory<byte>> outputs)
        where T : unmanaged, IMultiplier<T>
    {
        if (inputs.Length != Inputs || outputs.Length != Outputs)
        {
            throw new ArgumentException(
                $"expected {Inputs} inputs and {Outputs} outputs, not {inputs.Length} and {outputs.Length}"
            );
        }

        // The multiplication gets one array of pointers: first the inputs, and then the outputs. Pins is an inline
        // array with a MemoryHandle for each pointer. Disposing of one that was never set does nothing.
        int length = inputs[0].Length;
        int count = Inputs + Outputs;
        byte** buffers = stackalloc byte*[count];
        Pins pins = default;
        try
        {
            for (int i = 0; i < count; i++)
            {
                ReadOnlyMemory<byte> buffer = i < Inputs ? inputs[i] : outputs[i - Inputs];
                if (buffer.Length != length)
                {
                    throw new ArgumentException("all shards must have the same length");
                }

                pins[i] = buffer.Pin();
                buffers[i] = (byte*)pins[i].Pointer;
            }

            // Vectors cover most of the length, and the rest is computed one byte at a time.
            int computedBytes = MultiplyWholeVectors<T>(buffers, length);
            Multiply<ByteMultiplier>(buffers, start: computedBytes, end: length);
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
            int vectorBytes = length - (length % sizeof(T));
            Multiply<T>(buffers, start: 0, end: vectorBytes);
            return vectorBytes;
        }

        int nativeBytes = length - (length % NativeVectorBytes);
        fixed (Coefficient* coefficients = _coefficients)
        {
            NativeKernel(buffers, coefficients, Inputs, Outputs, nativeBytes);
        }

        return nativeBytes;
    }

    /// <summary>
    /// Computes two outputs in each pass, which share the loads, in blocks that stay in the cache between the passes.
    /// </summary>
    private void Multiply<T>(byte** buffers, int start, int end)
        where T : unmanaged, IMultiplier<T>
    {
        fixed (Coefficient* coefficients = _coefficients)
        {
            int blockStart = start;
            while (blockStart < end)
            {
                int blockEnd = blockStart + Math.Min(BlockBytes, end - blockStart);
                for (int row = 0; row < Outputs; row += 2)
                {
                    // A last single output is computed twice, which is cheaper than a second copy of the loop.
                    int secondRow = Math.Min(row + 1, Outputs - 1);
                    MultiplyPair<T>(buffers, coefficients, row, secondRow, blockStart, blockEnd);
                }

                blockStart = blockEnd;
            }
        }
    }

    /// <summary>
    /// Computes a range of two outputs, one SIMD register (<typeparamref name="T"/>) at a time. Each output is the sum
    /// of all inputs, multiplied by the coefficients in the output's row of the matrix.
    /// </summary>
    /// <remarks><paramref name="buffers"/> points to the inputs, followed by the outputs.</remarks>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private void MultiplyPair<T>(
        byte** buffers,
        Coefficient* coefficients,
        nint firstRow,
        nint secondRow,
        nint start,
        nint end
    )
        where T : unmanaged, IMultiplier<T>
    {
        nint inputCount = Inputs;
        nint outputCount = Outputs;
        for (nint offset = start; offset < end; offset += sizeof(T))
        {
            T firstSum = default;
            T secondSum = default;

            // The matrix is stored by columns. Each input has one column, with a coefficient for each output.
            Coefficient* column = coefficients;
            for (nint input = 0; input < inputCount; input++)
            {
                T bytes = Unsafe.ReadUnaligned<T>(buffers[input] + offset);
                firstSum = T.MultiplyAdd(firstSum, bytes, column + firstRow);
                secondSum = T.MultiplyAdd(secondSum, bytes, column + secondRow);
                column += outputCount;
            }

            Unsafe.WriteUnaligned(buffers[inputCount + firstRow] + offset, firstSum);
            Unsafe.WriteUnaligned(buffers[inputCount + secondRow] + offset, secondSum);
        }
    }

    /// <summary>
    /// Room for the most buffers that any matrix has. A parity update of all data shards has the old and the new
    /// content of every data shard and every parity shard.
    /// </summary>
    [InlineArray(2 * (ReedSolomon.MaxDataShards + ReedSolomon.MaxParityShards))]
    private struct Pins
    {
        private MemoryHandle _first;
    }
}
