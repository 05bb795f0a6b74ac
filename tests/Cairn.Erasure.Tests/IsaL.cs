using System.Runtime.InteropServices;

namespace Cairn.Erasure.Tests;

/// <summary>Intel's ISA-L, as an independent implementation of the same code.</summary>
internal static unsafe class IsaL
{
    private static readonly nint Library = NativeLibrary.Load("libisal.so.2");

    public static byte[][] Encode(byte[][] data, int parityShards)
    {
        int k = data.Length;
        int length = data[0].Length;
        byte[] shards = [.. data.SelectMany(static shard => shard), .. new byte[parityShards * length]];
        byte* matrix = stackalloc byte[(k + parityShards) * k];
        byte* tables = stackalloc byte[32 * k * parityShards];
        byte** pointers = stackalloc byte*[k + parityShards];
        var generateMatrix = (delegate* unmanaged<byte*, int, int, void>)Find("gf_gen_cauchy1_matrix");
        var initializeTables = (delegate* unmanaged<int, int, byte*, byte*, void>)Find("ec_init_tables");
        var encode = (delegate* unmanaged<int, int, int, byte*, byte**, byte**, void>)Find("ec_encode_data");

        // The first k rows of the matrix are the identity, and the remaining rows compute the parity shards.
        generateMatrix(matrix, k + parityShards, k);
        initializeTables(k, parityShards, matrix + (k * k), tables);
        fixed (byte* first = shards)
        {
            for (int i = 0; i < k + parityShards; i++)
            {
                pointers[i] = first + (i * length);
            }

            encode(length, k, parityShards, tables, pointers, pointers + k);
        }

        return [.. shards.Chunk(length).Skip(k)];
    }

    private static nint Find(string function) => NativeLibrary.GetExport(Library, function);
}
