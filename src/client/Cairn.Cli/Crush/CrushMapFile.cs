using System.Text;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Binary;
using Cairn.Crush.Text;

namespace Cairn.Cli.Crush;

/// <summary>Reads CRUSH maps in text or compiled form. Parse errors are reported with the file, line and column.</summary>
internal static class CrushMapFile
{
    public static CrushMap Read(string file)
    {
        byte[] bytes = ReadAllBytes(file);
        if (CrushBinary.IsBinary(bytes))
        {
            return TranslateErrors(() => CrushBinary.Read(bytes));
        }

        try
        {
            return CrushText.Read(Encoding.UTF8.GetString(bytes));
        }
        catch (CrushTextException e)
        {
            throw new CliException(e.Code, $"{file}:{e.Line}:{e.Column}: {e.Problem}");
        }
    }

    private static byte[] ReadAllBytes(string file)
    {
        if (file != "-")
        {
            return File.ReadAllBytes(file);
        }

        using Stream input = Console.OpenStandardInput();
        MemoryStream bytes = new();
        input.CopyTo(bytes);
        return bytes.ToArray();
    }

    /// <summary>Writes a map to a file, or to standard output if no file is given.</summary>
    public static async Task WriteAsync(Invocation cli, CrushMap map, string? file, bool binary, CancellationToken cancellationToken)
    {
        if (!binary)
        {
            await WriteTextAsync(cli, CrushText.Write(map), file, cancellationToken);
        }
        else if (file is not null)
        {
            await File.WriteAllBytesAsync(file, TranslateErrors(() => CrushBinary.Write(map)), cancellationToken);
        }
        else
        {
            await using Stream output = new StandardOutput();
            await output.WriteAsync(TranslateErrors(() => CrushBinary.Write(map)), cancellationToken);
        }
    }

    /// <inheritdoc cref="WriteAsync"/>
    public static Task WriteTextAsync(Invocation cli, string text, string? file, CancellationToken cancellationToken) =>
        file is null ? cli.Output.WriteAsync(text) : File.WriteAllTextAsync(file, text, cancellationToken);

    /// <summary>Runs an operation that may reject a map, and reports the rejection as a CLI error.</summary>
    public static T TranslateErrors<T>(Func<T> work)
    {
        try
        {
            return work();
        }
        catch (CrushException e)
        {
            throw new CliException(e.Code, e.Message);
        }
    }

    /// <summary>
    /// Parses the OSD WEIGHT pairs of --weight. Each weight is clamped to the range 0 to 1 and truncated to 16.16 fixed point.
    /// </summary>
    public static Dictionary<int, uint> ParseWeights(string[] words)
    {
        var weights = new Dictionary<int, uint>();
        foreach (string[] pair in words.Chunk(2))
        {
            if (pair.Length != 2 || !ArgumentFactory.TryParseOsd(pair[0], out Maps.OsdId osd)
                || !ArgumentFactory.TryParseDecimal(pair[1], out double weight))
            {
                throw new CliException(
                    ErrorCode.Usage,
                    $"invalid --weight '{string.Join(' ', pair)}': expected an OSD and its weight, such as --weight 3 0.5");
            }

            weights[osd.Value] = (uint)(Math.Clamp(weight, 0, 1) * 0x10000);
        }

        return weights;
    }
}
