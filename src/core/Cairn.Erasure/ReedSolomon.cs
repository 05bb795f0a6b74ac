namespace Cairn.Erasure;

/// <summary>
/// A systematic Reed-Solomon code: shards 0 to k - 1 are the data, shards k to k + m - 1 are parity, and any k shards
/// determine all others. It keeps the matrices that were used last, and is not thread-safe.
/// </summary>
/// <remarks>
/// Parity shard i is the sum of each data shard j divided by i XOR j. Every square part of such a Cauchy matrix is
/// invertible, for all k and m (Blömer et al., "An XOR-Based Erasure-Resilient Coding Scheme", 1995). The shards equal
/// those of ISA-L's Cauchy code, and are part of the format on disk.
/// </remarks>
public sealed class ReedSolomon
{
    public const int MinDataShards = 2;
    public const int MaxDataShards = 16;
    public const int MaxParityShards = 8;

    private const int MaxCachedMatrices = 32;

    private readonly List<(int[] Inputs, int[] Outputs, CodingMatrix Matrix)> _cache = [];

    /// <summary>For each shard, its coefficients for the data shards.</summary>
    private readonly byte[][] _generator;

    /// <param name="dataShards">k, from 2 to 16.</param>
    /// <param name="parityShards">m, from 1 to 8.</param>
    /// <exception cref="ArgumentOutOfRangeException">A number is out of its range.</exception>
    public ReedSolomon(int dataShards, int parityShards)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(dataShards, MinDataShards);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(dataShards, MaxDataShards);
        ArgumentOutOfRangeException.ThrowIfLessThan(parityShards, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(parityShards, MaxParityShards);
        (DataShards, ParityShards) = (dataShards, parityShards);
        byte GetCoefficient(int i, int j) =>
            i >= dataShards ? GaloisField.Invert((byte)(i ^ j))
            : i == j ? (byte)1
            : (byte)0;
        _generator = [.. Enumerable.Range(0, Shards).Select(i => CreateRow(dataShards, j => GetCoefficient(i, j)))];
        Encoder = new CodingMatrix(_generator[dataShards..]);
    }

    public int DataShards { get; }

    public int ParityShards { get; }

    public int Shards => DataShards + ParityShards;

    /// <summary>Computes the m parity shards from the k data shards.</summary>
    public CodingMatrix Encoder { get; }

    /// <summary>Returns the matrix that computes any shards from k others.</summary>
    /// <param name="sources">The numbers of k different shards, in the order of the inputs.</param>
    /// <param name="wanted">The numbers of 1 to k + m different shards, in the order of the outputs.</param>
    /// <exception cref="ArgumentException">A count is wrong, or a number is repeated or out of range.</exception>
    public CodingMatrix GetDecoder(int[] sources, int[] wanted)
    {
        if (wanted.Length > 0 && FindCached(sources, wanted) is { } cached)
        {
            return cached;
        }

        RequireShards(sources, DataShards, Shards);
        RequireShards(wanted, wanted.Length, Shards);
        byte[][] data = Invert([.. sources.Select(shard => _generator[shard])]);
        return AddToCache(
            sources,
            wanted,
            [
                .. wanted.Select(shard =>
                    CreateRow(DataShards, source =>
                        Enumerable
                            .Range(0, DataShards)
                            .Aggregate((byte)0, (sum, j) =>
                                (byte)(sum ^ GaloisField.Multiply(_generator[shard][j], data[j][source]))
                            )
                    )
                ),
            ]
        );
    }

    /// <summary>
    /// Returns the matrix that computes the new parity after some data shards have changed, without the others. Its
    /// inputs are the old content of those shards, then their new content, then the m old parity shards.
    /// </summary>
    /// <param name="changed">The numbers of 1 to k different data shards, in the order of the inputs.</param>
    /// <exception cref="ArgumentException">The list is empty, or a number is repeated or out of range.</exception>
    public CodingMatrix GetParityUpdater(int[] changed)
    {
        if (FindCached(changed, []) is { } cached)
        {
            return cached;
        }

        RequireShards(changed, changed.Length, DataShards);
        return AddToCache(
            changed,
            [],
            [
                .. Enumerable
                    .Range(0, ParityShards)
                    .Select(parity =>
                        (byte[])
                            [
                                .. changed.Concat(changed).Select(shard => _generator[DataShards + parity][shard]),
                                .. CreateRow(ParityShards, other => other == parity ? (byte)1 : (byte)0),
                            ]
                    ),
            ]
        );
    }

    private CodingMatrix? FindCached(int[] inputs, int[] outputs) =>
        _cache.Find(c => c.Inputs.AsSpan().SequenceEqual(inputs) && c.Outputs.AsSpan().SequenceEqual(outputs)).Matrix;

    private CodingMatrix AddToCache(int[] inputs, int[] outputs, byte[][] rows)
    {
        _cache.RemoveRange(0, _cache.Count / MaxCachedMatrices);
        _cache.Add(([.. inputs], [.. outputs], new CodingMatrix(rows)));
        return _cache[^1].Matrix;
    }

    private static byte[] CreateRow(int length, Func<int, byte> get) => [.. Enumerable.Range(0, length).Select(get)];

    private static void RequireShards(IReadOnlyList<int> shards, int count, int limit)
    {
        if (
            count == 0
            || shards.Count != count
            || shards.Distinct().Count(shard => shard >= 0 && shard < limit) != count
        )
        {
            throw new ArgumentException(
                $"expected {Math.Max(count, 1)} different shards from 0 to {limit - 1}, not [{string.Join(", ", shards)}]"
            );
        }
    }

    /// <summary>Gauss-Jordan elimination, on the matrix with the identity appended to it.</summary>
    private static byte[][] Invert(byte[][] matrix)
    {
        int size = matrix.Length;
        byte[][] rows =
        [
            .. matrix.Select((row, i) => (byte[])[.. row, .. CreateRow(size, j => i == j ? (byte)1 : (byte)0)]),
        ];
        for (int column = 0; column < size; column++)
        {
            int pivot = Array.FindIndex(rows, column, row => row[column] != 0);
            byte scale = GaloisField.Invert(rows[pivot][column]);
            byte[] unit = Array.ConvertAll(rows[pivot], value => GaloisField.Multiply(value, scale));
            (rows[pivot], rows[column]) = (rows[column], unit);
            foreach (byte[] row in rows.Where(row => row != unit))
            {
                byte factor = row[column];
                for (int i = column; i < row.Length && factor != 0; i++)
                {
                    row[i] ^= GaloisField.Multiply(unit[i], factor);
                }
            }
        }

        return [.. rows.Select(row => row[size..])];
    }
}
