namespace Cairn.Cli.Bench;

/// <summary>
/// Maps each operation of a run to a piece of an object. The mapping is computable, so a run can be verified afterwards without a record.
/// </summary>
/// <param name="options">What the run was asked to do.</param>
/// <param name="seed">The seed of a random order. A run that repeated an earlier one's order would find its data in the caches.</param>
internal sealed class BenchPlan(BenchOptions options, ulong seed)
{
    /// <summary>How many distinct pieces there are, or 0 for no limit.</summary>
    public long Pieces => options.Objects * options.PiecesPerObject;

    /// <summary>The number of the piece that an operation is about.</summary>
    public long PieceOf(long operation) => Pieces switch
    {
        0 => operation,
        _ when options.Pattern == BenchPattern.Sequential => operation % Pieces,
        _ => (long)Math.BigMul(Scatter(operation), (ulong)Pieces, out _), // This uses the upper bits.
    };

    public long ObjectOf(long piece) => piece / options.PiecesPerObject;

    public int OffsetOf(long piece) => (int)(piece % options.PiecesPerObject) * options.OpSize;

    /// <summary>Whether an operation of a mixed run reads.</summary>
    /// <remarks>This uses the lower bits, so it is independent of the choice of piece.</remarks>
    public bool IsRead(long operation, int readPercent) => (uint)Scatter(operation) % 100 < readPercent;

    /// <summary>The pieces that acknowledged operations, and no failed one, wrote.</summary>
    public IReadOnlyList<long> SurelyWritten(long operations, IReadOnlySet<long> failed)
    {
        HashSet<long> unsure = [.. failed.Select(PieceOf)];
        HashSet<long> written = [];
        for (long operation = 0; operation < operations && (Pieces == 0 || written.Count + unsure.Count < Pieces); operation++)
        {
            long piece = PieceOf(operation);
            if (!unsure.Contains(piece))
            {
                written.Add(piece);
            }
        }

        return [.. written];
    }

    /// <summary>The random number of an operation, for which no table is needed.</summary>
    /// <remarks>Source: Steele, Lea, Flood, "Fast Splittable Pseudorandom Number Generators", 2014.</remarks>
    private ulong Scatter(long operation)
    {
        ulong mixed = seed + ((ulong)operation * 0x9E3779B97F4A7C15);
        mixed = (mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9;
        mixed = (mixed ^ (mixed >> 27)) * 0x94D049BB133111EB;
        return mixed ^ (mixed >> 31);
    }
}
