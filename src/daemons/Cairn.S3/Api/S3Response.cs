using System.Buffers;
using System.Globalization;
using System.IO.Pipelines;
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

    /// <summary>The options of a pipe that only collects bytes, so that writing to it never waits.</summary>
    private static readonly PipeOptions UnboundedPipe = new(
        pauseWriterThreshold: 0,
        minimumSegmentSize: WriteSliceBytes
    );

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

    public async Task WriteAsync(XElement document)
    {
        // A document can have megabytes, and an array that grows to that size would leave four times as much garbage.
        Pipe segments = new(UnboundedPipe);
        using (Stream output = segments.Writer.AsStream())
        {
            WriteXml(output, document);
        }

        ReadResult formatted = await segments.Reader.ReadAsync();
        await ChargeAndWriteAsync(formatted.Buffer, "application/xml", Declaration);
        await segments.Reader.CompleteAsync();
    }

    /// <param name="prolog">What precedes the document, unless the response has been started.</param>
    public Task WriteAsync(byte[] document, string contentType, string prolog = "") =>
        ChargeAndWriteAsync(new ReadOnlySequence<byte>(document), contentType, prolog);

    /// <summary>Writes a document without charging anyone for it.</summary>
    public static Task WriteAsync(HttpResponse response, byte[] document, string contentType, string prolog) =>
        SendAsync(response, new ReadOnlySequence<byte>(document), contentType, prolog);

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

    private static async Task SendAsync(
        HttpResponse response,
        ReadOnlySequence<byte> document,
        string contentType,
        string prolog
    )
    {
        if (!response.HasStarted)
        {
            response.ContentType = contentType;
            response.ContentLength = prolog.Length + document.Length;
            await response.StartAsync();
            Encoding.ASCII.GetBytes(prolog, response.BodyWriter);
        }

        // The document is written in slices, because the server copies whatever it is given.
        foreach (ReadOnlyMemory<byte> segment in document)
        {
            for (int offset = 0; offset < segment.Length; offset += WriteSliceBytes)
            {
                int length = Math.Min(WriteSliceBytes, segment.Length - offset);
                await response.BodyWriter.WriteAsync(segment.Slice(offset, length));
            }
        }
    }

    private async Task ChargeAndWriteAsync(ReadOnlySequence<byte> document, string contentType, string prolog)
    {
        call.Meter.Charge(new Work(WorkPrices.OfText(document.Length), document.Length));
        await SendAsync(call.Http.Response, document, contentType, prolog);
        BytesSent = prolog.Length + document.Length;
    }
}
