using Cairn.Cli.Shell;

namespace Cairn.Cli.Objects;

internal sealed record TransferView(long Files, long Bytes, double Seconds)
{
    internal string Summary => $"{Files} file(s), {Throughput}";

    internal string Throughput =>
        $"{UnitFormatter.FormatBytes(Bytes)} in {UnitFormatter.FormatDuration(TimeSpan.FromSeconds(Seconds))} "
        + $"({UnitFormatter.FormatBytes(Seconds > 0 ? Bytes / Seconds : 0)}/s)";
}
