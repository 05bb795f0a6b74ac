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

    /// <summary>The decoders and parity updaters that were created last, oldest first.</summary>
    private readonly List<CachedMatrix> _cache = [];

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

        DataShards = dataShards;
        ParityShards = parityShards;
        _generator = new byte[Shards][];
        for (int shard = 0; shard < Shards; shard++)
        {
            bool isData = shard < dataShards;
            _generator[shard] = isData ? CreateUnitRow(dataShards, shard) : CreateCauchyRow(dataShards, shard);
        }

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
        // An empty list of wanted shards is invalid, and must not match a cached parity updater.
        CodingMatrix? cached = wanted.Length > 0 ? FindCached(sources, wanted) : null;
        if (cached is not null)
        {
            return cached;
        }

        RequireShards(sources, count: DataShards, limit: Shards);
        RequireShards(wanted, count: wanted.Length, limit: Shards);

        // The inverse computes the data shards from the sources, and the generator computes any shard from those.
        byte[][] sourcesFromData = Array.ConvertAll(sources, shard => _generator[shard]);
        byte[][] dataFromSources = Invert(sourcesFromData);
        byte[][] rows = Array.ConvertAll(wanted, shard => MultiplyRow(_generator[shard], dataFromSources));
        return AddToCache(sources, wanted, rows);
    }

    /// <summary>
    /// Returns the matrix that computes the new parity after some data shards have changed, without the others. Its
    /// inputs are the old content of those shards, then their new content, then the m old parity shards.
    /// </summary>
    /// <param name="changed">The numbers of 1 to k different data shards, in the order of the inputs.</param>
    /// <exception cref="ArgumentException">The list is empty, or a number is repeated or out of range.</exception>
    public CodingMatrix GetParityUpdater(int[] changed)
    {
        // The cache also holds decoders. An empty list of outputs identifies a parity updater.
        CodingMatrix? cached = FindCached(changed, outputs: []);
        if (cached is not null)
        {
            return cached;
        }

        RequireShards(changed, count: changed.Length, limit: DataShards);

        // Addition is XOR, so adding a shard's old content again removes it from the parity. The old and the new
        // content therefore have the same coefficients.
        byte[][] rows = new byte[ParityShards][];
        for (int parity = 0; parity < ParityShards; parity++)
        {
            // The row computes: new parity = coefficients * old data + coefficients * new data + 1 * old parity.
            byte[] generatorRow = _generator[DataShards + parity];
            byte[] dataCoefficients = Array.ConvertAll(changed, shard => generatorRow[shard]);
            byte[] oldParityCoefficients = CreateUnitRow(ParityShards, parity);
            rows[parity] = [.. dataCoefficients, .. dataCoefficients, .. oldParityCoefficients];
        }

        return AddToCache(changed, outputs: [], rows);
    }

    private CodingMatrix? FindCached(int[] inputs, int[] outputs)
    {
        foreach (CachedMatrix entry in _cache)
        {
            if (entry.Inputs.AsSpan().SequenceEqual(inputs) && entry.Outputs.AsSpan().SequenceEqual(outputs))
            {
                return entry.Matrix;
            }
        }

        return null;
    }

    private CodingMatrix AddToCache(int[] inputs, int[] outputs, byte[][] rows)
    {
        if (_cache.Count >= MaxCachedMatrices)
        {
            _cache.RemoveAt(0);
        }

        var matrix = new CodingMatrix(rows);
        _cache.Add(new CachedMatrix([.. inputs], [.. outputs], matrix));
        return matrix;
    }

    /// <summary>Returns a row of the identity matrix: 1 at the given index, and 0 elsewhere.</summary>
    private static byte[] CreateUnitRow(int length, int index)
    {
        byte[] row = new byte[length];
        row[index] = 1;
        return row;
    }

    private static byte[] CreateCauchyRow(int dataShards, int parityShard)
    {
        byte[] row = new byte[dataShards];
        for (int dataShard = 0; dataShard < dataShards; dataShard++)
        {
            row[dataShard] = GaloisField.Invert((byte)(parityShard ^ dataShard));
        }

        return row;
    }

    /// <summary>Multiplies a row vector by a square matrix.</summary>
    private static byte[] MultiplyRow(byte[] row, byte[][] matrix)
    {
        byte[] product = new byte[row.Length];
        for (int i = 0; i < row.Length; i++)
        {
            AddMultiple(product, matrix[i], factor: row[i]);
        }

        return product;
    }

    /// <summary>Adds a multiple of one row to another.</summary>
    private static void AddMultiple(Span<byte> target, ReadOnlySpan<byte> source, byte factor)
    {
        if (factor == 0)
        {
            return;
        }

        for (int i = 0; i < target.Length; i++)
        {
            target[i] ^= GaloisField.Multiply(source[i], factor);
        }
    }

    /// <summary>Throws unless the list has exactly that many different shards, all of them below the limit.</summary>
    private static void RequireShards(IReadOnlyList<int> shards, int count, int limit)
    {
        int validCount = shards.Distinct().Count(shard => shard >= 0 && shard < limit);
        if (count == 0 || shards.Count != count || validCount != count)
        {
            throw new ArgumentException(
                $"expected {Math.Max(count, 1)} different shards from 0 to {limit - 1}, "
                    + $"not [{string.Join(", ", shards)}]"
            );
        }
    }

    /// <summary>
    /// Inverts a matrix by Gauss-Jordan elimination. The identity is appended on the right, and has become the inverse
    /// once the left half has been reduced to the identity.
    /// </summary>
    private static byte[][] Invert(byte[][] matrix)
    {
        int size = matrix.Length;
        byte[][] rows = new byte[size][];
        for (int i = 0; i < size; i++)
        {
            rows[i] = [.. matrix[i], .. CreateUnitRow(size, i)];
        }

        for (int column = 0; column < size; column++)
        {
            EliminateColumn(rows, column);
        }

        return Array.ConvertAll(rows, row => row[size..]);
    }

    /// <summary>Uses row operations to make a column 1 on the diagonal and 0 in all other rows.</summary>
    private static void EliminateColumn(byte[][] rows, int column)
    {
        int pivot = Array.FindIndex(rows, startIndex: column, row => row[column] != 0);
        byte scale = GaloisField.Invert(rows[pivot][column]);
        byte[] pivotRow = Array.ConvertAll(rows[pivot], value => GaloisField.Multiply(value, scale));
        rows[pivot] = rows[column];
        rows[column] = pivotRow;

        for (int i = 0; i < rows.Length; i++)
        {
            if (i != column)
            {
                AddMultiple(rows[i].AsSpan(column), pivotRow.AsSpan(column), factor: rows[i][column]);
            }
        }
    }

    /// <summary>A matrix and the shards that it was created for. A parity updater has no output numbers.</summary>
    private readonly record struct CachedMatrix(int[] Inputs, int[] Outputs, CodingMatrix Matrix);
}
