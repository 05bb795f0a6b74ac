using System.Net.Http.Headers;
using Amazon.S3.Model;

namespace Cairn.Backups.Stores;

/// <summary>Transfers the content headers of objects exactly as they are.</summary>
/// <remarks>
/// The SDK returns them parsed and formatted again, which turns "max-age=60,public" into "public, max-age=60". It leaves
/// metadata alone, so this handler repeats them as metadata in each response to a HEAD request. In a request, the SDK
/// reformats them after it has signed them, so this handler restores the signed values.
/// </remarks>
internal sealed class VerbatimHeaderHandler(HttpMessageHandler inner) : DelegatingHandler(inner)
{
    /// <summary>What precedes the name of a header in the metadata.</summary>
    public const string Prefix = "x-amz-meta-cairn-verbatim-";

    private static readonly string[] Names =
    [
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "content-type",
        "expires",
    ];

    private static readonly AsyncLocal<HeadersCollection?> Outgoing = new();

    /// <summary>Preserves the headers of the request that the calling asynchronous method sends next.</summary>
    public static void Preserve(HeadersCollection headers) => Outgoing.Value = headers;

    protected override async Task<HttpResponseMessage> SendAsync(
        HttpRequestMessage request,
        CancellationToken cancellationToken
    )
    {
        if (Outgoing.Value is HeadersCollection signed)
        {
            RestoreHeaders(request, signed);
        }

        HttpResponseMessage response = await base.SendAsync(request, cancellationToken);
        if (request.Method == HttpMethod.Head)
        {
            RepeatHeaders(response);
        }

        return response;
    }

    private static void RestoreHeaders(HttpRequestMessage request, HeadersCollection signed)
    {
        foreach (string name in Names.Where(name => signed[name] is not null))
        {
            request.Content ??= new ByteArrayContent([]);
            HttpHeaders headers = name == "cache-control" ? request.Headers : request.Content.Headers;
            headers.Remove(name);
            headers.TryAddWithoutValidation(name, signed[name]);
        }
    }

    private static void RepeatHeaders(HttpResponseMessage response)
    {
        // Otherwise the writer of an object could use its metadata to give the copy any header.
        IEnumerable<string> received = response.Headers.NonValidated.Select(static header => header.Key);
        foreach (string forged in received.Where(IsRepetition).ToList())
        {
            response.Headers.Remove(forged);
        }

        foreach (string name in Names)
        {
            string? value = Find(response.Headers, name) ?? Find(response.Content.Headers, name);
            if (!string.IsNullOrEmpty(value))
            {
                response.Headers.TryAddWithoutValidation(Prefix + name, value);
            }
        }
    }

    private static bool IsRepetition(string name) => name.StartsWith(Prefix, StringComparison.OrdinalIgnoreCase);

    private static string? Find(HttpHeaders headers, string name) =>
        headers.NonValidated.TryGetValues(name, out HeaderStringValues values) ? values.ToString() : null;
}
