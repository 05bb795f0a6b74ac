using System.Diagnostics;
using Cairn.Hosting;
using Cairn.Maps;
using Microsoft.Extensions.Logging;
using OpenTelemetry;
using OpenTelemetry.Exporter;
using OpenTelemetry.Resources;
using OpenTelemetry.Trace;

namespace Cairn.Osd.Tracing;

/// <summary>
/// Exports the OSD's spans to a collector using OTLP over HTTP. Without an endpoint, no OpenTelemetry code runs. Spans
/// are queued in a bounded buffer for a dedicated thread, so a slow collector causes dropped spans but never delays an
/// operation.
/// </summary>
internal sealed class TraceExporter(OsdId whoami, Guid fsid, ILogger logger) : IDisposable
{
    private const int ExportIntervalMs = 1000;
    private const int TimeoutMs = 2000;
    private const int MaxQueued = 8192;

    private Uri? _endpoint;
    private TracerProvider? _provider;

    /// <summary>Starts, redirects or stops the export.</summary>
    public void SetEndpoint(Uri? endpoint)
    {
        if (endpoint == _endpoint)
        {
            return;
        }

        TracerProvider? old = _provider;
        _provider = endpoint is null ? null : CreateTracerProvider(endpoint);
        _endpoint = endpoint;

        if (old is not null)
        {
            _ = Task.Run(old.Dispose); // Disposing flushes the spans to a collector that may not respond.
        }
    }

    public void Dispose()
    {
        _provider?.Shutdown(TimeoutMs);
        _provider?.Dispose();
    }

    /// <summary>Creates the OpenTelemetry pipeline that exports the shards' spans to the endpoint in batches.</summary>
    private TracerProvider CreateTracerProvider(Uri endpoint)
    {
        OtlpExporterOptions options = new()
        {
            Endpoint = endpoint,
            Protocol = OtlpExportProtocol.HttpProtobuf,
            TimeoutMilliseconds = TimeoutMs,
        };
        ResourceBuilder resource = ResourceBuilder
            .CreateEmpty()
            .AddService("cairn-osd", fsid.ToString(), ReleaseVersion.Text, serviceInstanceId: whoami.ToString())
            .AddAttributes([new("host.name", Environment.MachineName)]);

        TracerProviderBuilder builder = Sdk.CreateTracerProviderBuilder()
            .AddSource(ShardTracer.SourceName)
            .SetSampler(new AlwaysOnSampler()) // ShardTracer has already made the sampling decision.
            .SetResourceBuilder(resource);

        var exporter = new LoggingOtlpExporter(options, logger);
        var batchExport = new BatchActivityExportProcessor(exporter, MaxQueued, ExportIntervalMs);
        return builder.AddProcessor(batchExport).Build();
    }

    /// <summary>The library's exporter fails silently. This one logs when exports begin to fail.</summary>
    private sealed class LoggingOtlpExporter : OtlpTraceExporter
    {
        private readonly string _collector;
        private readonly ILogger _logger;
        private bool _hasFailed;

        public LoggingOtlpExporter(OtlpExporterOptions options, ILogger logger)
            : base(options)
        {
            _collector = options.Endpoint.Authority;
            _logger = logger;
        }

        public override ExportResult Export(in Batch<Activity> activityBatch)
        {
            ExportResult result = base.Export(activityBatch);
            if (result == ExportResult.Failure && !_hasFailed)
            {
                _logger.SpanExportFailed(_collector);
            }

            _hasFailed = result == ExportResult.Failure;
            return result;
        }
    }
}
