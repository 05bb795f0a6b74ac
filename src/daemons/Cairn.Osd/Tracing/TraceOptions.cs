using Cairn.Configuration;

namespace Cairn.Osd.Tracing;

/// <summary>Where an OSD exports its spans, and how many traces it starts itself.</summary>
/// <param name="Endpoint">The collector's endpoint, or null to disable tracing.</param>
/// <param name="Ratio">The fraction of operations without a client trace for which the OSD starts one.</param>
internal sealed record TraceOptions(Uri? Endpoint, double Ratio)
{
    public static TraceOptions From(CairnConfig config)
    {
        string? collectorUrl = config.GetText("osd_trace_endpoint");
        Uri? endpoint = string.IsNullOrEmpty(collectorUrl) ? null : GetTracesUri(collectorUrl);
        return new TraceOptions(endpoint, config.GetRatio("osd_trace_ratio"));
    }

    /// <summary>
    /// Returns the traces URL. OTLP uses a separate path under the collector's URL for each kind of signal.
    /// </summary>
    private static Uri GetTracesUri(string collectorUrl)
    {
        var collector = new UriBuilder(new Uri(collectorUrl));
        collector.Path = $"{collector.Path.TrimEnd('/')}/v1/traces";
        return collector.Uri;
    }
}
