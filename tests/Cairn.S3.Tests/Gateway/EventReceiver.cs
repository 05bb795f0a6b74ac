using System.Collections.Concurrent;
using System.Net;
using System.Security.Cryptography.X509Certificates;
using Amazon.S3.Util;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using ReceivedEvent = Amazon.S3.Util.S3EventNotification.S3EventNotificationRecord;

namespace Cairn.S3.Tests.Gateway;

/// <summary>A webhook that parses its messages with the AWS SDK, and records those that it accepts.</summary>
/// <remarks>Cairn.Cluster.Tests compiles this file too.</remarks>
/// <param name="certificatePath">A PEM file with a certificate and its key, or null for HTTP.</param>
internal sealed class EventReceiver(string address, int port, string? certificatePath = null) : IAsyncDisposable
{
    private WebApplication? _server;

    public string Url => $"{(certificatePath is null ? "http" : "https")}://{address}:{port}";

    /// <summary>Returns the status for a message, given the path of its request and its key.</summary>
    public Func<string, string, HttpStatusCode> Respond { get; set; } = static (_, _) => HttpStatusCode.NoContent;

    public ConcurrentQueue<Arrival> Accepted { get; } = [];

    public Task StartAsync()
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore();
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.Listen(IPAddress.Parse(address), port, ConfigureTls));
        _server = builder.Build();
        _server.Run(ServeAsync);
        return _server.StartAsync();
    }

    /// <summary>Lists the accepted events of a path in the order of their arrival, without repetitions.</summary>
    public ReceivedEvent[] ListFirstArrivals(string path) =>
        [
            .. Accepted
                .Where(arrival => arrival.Path == path)
                .Select(static arrival => arrival.Event)
                .DistinctBy(static record => (record.S3.Object.Key, record.S3.Object.Sequencer)),
        ];

    /// <summary>Breaks all connections at once. The receiver can be started again.</summary>
    public async ValueTask DisposeAsync()
    {
        await using WebApplication? server = Interlocked.Exchange(ref _server, null);
        if (server is not null)
        {
            await server.StopAsync(new CancellationToken(canceled: true));
        }
    }

    private void ConfigureTls(ListenOptions listener)
    {
        if (certificatePath is not null)
        {
            listener.UseHttps(X509Certificate2.CreateFromPemFile(certificatePath));
        }
    }

    private async Task ServeAsync(HttpContext http)
    {
        using StreamReader body = new(http.Request.Body);
        ReceivedEvent record = S3EventNotification.ParseJson(await body.ReadToEndAsync()).Records.Single();
        HttpStatusCode status = Respond(http.Request.Path, record.S3.Object.Key);
        if (status == HttpStatusCode.NoContent)
        {
            Accepted.Enqueue(new Arrival(http.Request.Path, http.Request.Headers.Authorization, record));
        }

        // A gateway that follows a redirect arrives here.
        http.Response.Headers.Location = "/elsewhere";
        http.Response.StatusCode = (int)status;
    }

    public sealed record Arrival(string Path, string? Authorization, ReceivedEvent Event);
}
