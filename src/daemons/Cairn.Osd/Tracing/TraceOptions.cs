using Cairn.Configuration;

namespace Cairn.Osd.Tracing;

/// <summary>Where an OSD sends its spans, and how many traces it begins by itself.</summary>
/// <param name="Endpoint">Null: nowhere, and no span is made.</param>
/// <param name="Ratio">The share of the operations without a client's trace that get one here.</param>
internal sealed record TraceOptions(Uri? Endpoint, double Ratio)
{
    public static TraceOptions From(CairnConfig config) => new(
        config.GetText("osd_trace_endpoint") is { Length: > 0 } url ? TracesOf(new UriBuilder(new Uri(url))) : null,
        config.GetRatio("osd_trace_ratio"));

    /// <summary>OTLP has a path for each kind of signal below the collector's URL.</summary>
    private static Uri TracesOf(UriBuilder collector)
    {
        collector.Path = $"{collector.Path.TrimEnd('/')}/v1/traces";
        return collector.Uri;
    }
}
