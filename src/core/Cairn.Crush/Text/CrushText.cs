namespace Cairn.Crush.Text;

/// <summary>The Ceph release whose text format is used.</summary>
public enum CrushTextDialect
{
    /// <summary>Reads the format of every release, and writes weights so that they round-trip.</summary>
    Any,

    /// <summary>
    /// Ceph 16: a rule must have min_size and max_size, and weights are written with 3 decimals, even if that loses
    /// precision.
    /// </summary>
    Pacific,

    /// <summary>Ceph 17 and later: rules have no sizes, and weights have 5 decimals.</summary>
    Quincy,
}

/// <summary>
/// Reads and writes the text format of a CRUSH map, as used by <c>crushtool -c</c> and <c>crushtool -d</c>.
/// </summary>
public static class CrushText
{
    /// <summary>The maximum weight of one device, by convention in TiB.</summary>
    public const uint MaxDeviceWeight = 10_000;

    /// <summary>
    /// The maximum device weight that Ceph 16 accepts in a text map, although disks have outgrown it.
    /// </summary>
    public const uint MaxPacificDeviceWeight = 100;

    /// <param name="maxBytes">
    /// The approximate limit on the memory for the words of the text, and on that for the map's shadow buckets.
    /// </param>
    /// <exception cref="CrushTextException">
    /// The text is not valid. The message gives the line, the column and the problem.
    /// </exception>
    public static CrushMap Read(
        string text,
        CrushTextDialect dialect = CrushTextDialect.Any,
        long maxBytes = long.MaxValue
    )
    {
        List<Token> tokens = CrushLexer.Tokenize(text, maxBytes);
        CrushSyntax syntax = new CrushParser(tokens, dialect).Parse();
        return CrushCompiler.Compile(syntax, dialect, maxBytes);
    }

    public static string Write(CrushMap map, CrushTextDialect dialect = CrushTextDialect.Any) =>
        new CrushTextWriter(map, dialect).Write();
}
