using System.Globalization;
using System.Text;
using Cairn.Objects.Operations;

namespace Cairn.Simulation.History;

/// <summary>Formats an operation on one line.</summary>
public static class OperationFormatter
{
    private const int ShortDataBytes = 96;
    private const int PrefixBytes = 12;

    public static string Format(Operation operation)
    {
        string answer = operation.Reply is null ? "unanswered" : FormatReply(operation.Reply);
        string invoked = FormatSeconds(operation.InvokedUs);
        string answered = operation.IsAnswered ? FormatSeconds(operation.AnsweredUs) : "...";
        string steps = string.Join(" + ", operation.Steps.Select(Format));
        return $"[{invoked} {answered}] {operation.Object} {steps} -> {answer}";
    }

    /// <summary>Formats short data as text, and long data as its length, prefix and checksum.</summary>
    public static string Format(ReadOnlyMemory<byte> data)
    {
        if (data.Length <= ShortDataBytes)
        {
            return $"'{ToText(data.Span)}'";
        }

        string prefix = ToText(data.Span[..PrefixBytes]);
        uint checksum = Common.Crc32C.Compute(data.Span);
        return $"{data.Length} bytes '{prefix}...' {checksum:x8}";
    }

    private static string ToText(ReadOnlySpan<byte> data) => Encoding.Latin1.GetString(data).Replace('\0', '.');

    private static string FormatReply(OsdOpReply reply)
    {
        IEnumerable<string> reads = reply
            .Results.Where(static result => !result.Data.IsEmpty)
            .Select(static result => $" read {Format(result.Data)}");
        return $"{reply.Status} {reply.Version}{string.Concat(reads)}";
    }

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
