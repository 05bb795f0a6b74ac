using System.Globalization;
using System.Text;
using Cairn.Objects.Operations;

namespace Cairn.Simulation.History;

/// <summary>Formats an operation on one line.</summary>
public static class OperationFormatter
{
    public static string Format(Operation operation)
    {
        string answer = operation.Reply is not { } reply
            ? "unanswered"
            : $"{reply.Status} {reply.Version}"
                + string.Concat(
                    reply.Results.Where(static r => !r.Data.IsEmpty).Select(static r => $" read {Format(r.Data)}")
                );
        string until = operation.IsAnswered ? FormatSeconds(operation.AnsweredUs) : "...";
        return $"[{FormatSeconds(operation.InvokedUs)} {until}] {operation.Object} {string.Join(" + ", operation.Steps.Select(Format))} "
            + $"-> {answer}";
    }

    /// <summary>Formats short data as text, and long data as its length, prefix and checksum.</summary>
    public static string Format(ReadOnlyMemory<byte> data) =>
        data.Length <= 96
            ? $"'{Encoding.Latin1.GetString(data.Span).Replace('\0', '.')}'"
            : $"{data.Length} bytes '{Encoding.Latin1.GetString(data.Span[..12]).Replace('\0', '.')}...' {Common.Crc32C.Compute(data.Span):x8}";

    private static string Format(ObjectOp step) =>
        step switch
        {
            WriteFullOp s => $"write-full {Format(s.Data)}",
            WriteOp s => $"write {Format(s.Data)} at {s.Offset}",
            AppendOp s => $"append {Format(s.Data)}",
            TruncateOp s => $"truncate {s.Size}",
            ZeroOp s => $"zero {s.Length} at {s.Offset}",
            CompareExtentOp s => $"if {Format(s.Data)} at {s.Offset}",
            ReadOp s => s is { Offset: 0, Length: 0 } ? "read" : $"read {s.Length} at {s.Offset}",
            _ => step.GetType().Name,
        };

    private static string FormatSeconds(long us) => (us / 1e6).ToString("F6", CultureInfo.InvariantCulture);
}
