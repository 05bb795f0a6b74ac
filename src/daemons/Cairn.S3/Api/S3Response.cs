using System.Globalization;
using System.Text;
using Cairn.Buckets.Index;
using Cairn.S3.Limits;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Api;

/// <summary>
/// Writes the headers and the document of a response, and keeps its connection alive during slow work.
/// </summary>
internal sealed class S3Response(S3Call call)
{
    private const int WriteSliceBytes = 64 << 10;

    private static readonly TimeSpan KeepAliveInterval = TimeSpan.FromSeconds(10);

    public long BytesSent { get; set; }

    /// <summary>Sets a header, unless it has no value or a slow operation has already started the response.</summary>
    public void SetHeader(string name, object? value)
    {
        if (value is not null && !call.Http.Response.HasStarted)
        {
            call.Http.Response.Headers[name] = Convert.ToString(value, CultureInfo.InvariantCulture);
        }
    }

    /// <summary>Reports the ID of a version, unless it is the null version in a bucket without versioning.</summary>
    public void SetVersion(ObjectRecord? version)
    {
        if (version is null || (version.IsNull && call.Config.Record.Versioning == Versioning.Unversioned))
        {
            return;
        }

        SetHeader("x-amz-version-id", version.GetVersionId());
    }

    public Task WriteAsync(XElement document) => WriteAsync(FormatXml(document), "application/xml", Declaration);

    /// <param name="prolog">What precedes the document, unless the response has been started.</param>
    public async Task WriteAsync(byte[] document, string contentType, string prolog = "")
    {
        call.Meter.Charge(new Work(WorkPrices.OfText(document.Length), document.Length));
        BytesSent = await WriteAsync(call.Http.Response, document, contentType, prolog);
    }

    /// <returns>The number of bytes.</returns>
    public static async Task<long> WriteAsync(HttpResponse response, byte[] document, string contentType, string prolog)
    {
        if (!response.HasStarted)
        {
            response.ContentType = contentType;
            response.ContentLength = prolog.Length + document.Length;
            await response.StartAsync();
            Encoding.ASCII.GetBytes(prolog, response.BodyWriter);
        }

        // The document is written in slices, because the server copies whatever it is given.
        for (int offset = 0; offset < document.Length; offset += WriteSliceBytes)
        {
            int length = Math.Min(WriteSliceBytes, document.Length - offset);
            await response.BodyWriter.WriteAsync(document.AsMemory(offset, length));
        }

        return prolog.Length + document.Length;
    }

    /// <summary>
    /// Waits for slow work. As S3 does, it sends status 200 and white space meanwhile, so that the client does not time
    /// out.
    /// </summary>
    public async Task<T> KeepAliveAsync<T>(Task<T> work)
    {
        while (true)
        {
            Task workOrTimeout = ((Task)work).WaitAsync(KeepAliveInterval, call.Gateway.Time);
            await workOrTimeout.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (work.IsCompleted)
            {
                return await work;
            }

            SetHeader("content-type", "application/xml");
            string filler = call.Http.Response.HasStarted ? " " : Declaration;
            await call.Http.Response.WriteAsync(filler, CancellationToken.None);
        }
    }
}
