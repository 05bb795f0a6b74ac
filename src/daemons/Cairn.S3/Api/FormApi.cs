using System.IO.Pipelines;
using System.Text;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.WebUtilities;
using Microsoft.Net.Http.Headers;

namespace Cairn.S3.Api;

/// <summary>Uploads from HTML forms. The fields take the place of the headers of a PUT.</summary>
internal static class FormApi
{
    /// <summary>S3's limit for everything that precedes the file.</summary>
    private const int MaxFieldBytes = 20 << 10;

    private const int MaxBoundaryLength = 128;
    private const int MaxSectionHeaderBytes = 4096;
    private const int BufferBytes = 16 << 10;

    /// <summary>Whether a request is a PostObject.</summary>
    public static bool Matches(S3Request request)
    {
        bool isPostToBucket = request.Method == "POST" && request.Bucket != "" && request.Key == "";
        return isPostToBucket && !request.Query.Keys.Any(S3Request.Subresources.Contains);
    }

    /// <summary>
    /// Serves PostObject: reads the fields of the form, checks them against its signed policy, and stores its file.
    /// </summary>
    public static async Task PostAsync(S3Call call)
    {
        // The request must be anonymous so far, because a signature in its headers would not cover the fields.
        Require(call.User is null, InvalidArgument, "A form must be signed with its policy.");
        MultipartReader form = new(GetBoundary(call.Request), call.Body.Prefetched!, BufferBytes)
        {
            HeadersLengthLimit = MaxSectionHeaderBytes,
        };
        (Dictionary<string, string> fields, FileMultipartSection file) = await ReadFieldsAsync(form, call.Token);
        ResolveTarget(call.Request, fields, file);

        // The form contains a policy that restricts its fields. The policy's signature identifies call.User.
        RequestSignature? signature = PostPolicy.GetSignature(fields);
        signature?.SessionToken = fields.GetValueOrDefault(RequestSignature.SessionTokenHeader);
        await call.Authenticator.AuthenticateAsync(signature);
        await call.AdmitAsync();
        call.Body.Prefetched!.AllowWaiting();
        S3Authorizer.RefuseFormerOwner(call.Config.Record, call.User);
        (long minLength, long maxLength) = CheckPolicyAndGetLengthLimits(call, fields);

        ObjectRecord attributes = await AuthorizeAsPutAsync(call, fields);

        // If the file can be large, the quotas are applied before it is received.
        if (maxLength > ObjectApi.SmallBodyBytes)
        {
            maxLength = await call.Bucket.LimitLengthAsync(call.Key, minLength: 0, maxLength, call.Token);
        }

        PipeReader reader = PipeReader.Create(
            new FormFileStream(file.Section.Body, form),
            new StreamPipeReaderOptions(bufferSize: BufferBytes)
        );
        try
        {
            using VerifiedBody body = new(reader, new PayloadVerifier(call.Request, signer: null), call.Meter);
            ObjectRecord created = await ObjectApi.StoreAsync(call, attributes, body, maxLength, minLength);
            await RespondAsync(call, fields, created);
        }
        finally
        {
            await reader.CompleteAsync();
        }
    }

    /// <summary>Turns the request into a PUT whose headers are the fields of the form, and authorizes it.</summary>
    /// <returns>The attributes of the new object.</returns>
    private static async Task<ObjectRecord> AuthorizeAsPutAsync(S3Call call, Dictionary<string, string> fields)
    {
        ReplaceHeaders(call.Request.Headers, fields);
        S3Router.CheckHeaders(call.Request);
        call.PolicyContext.NewTags = ParseTags(fields);
        return await ObjectAttributes.FromRequestAsync(call);
    }

    /// <summary>Checks the fields against the form's policy, unless the form is anonymous.</summary>
    /// <returns>The lengths that the file can have. It is never longer than the body that contains it.</returns>
    private static (long Min, long Max) CheckPolicyAndGetLengthLimits(S3Call call, Dictionary<string, string> fields)
    {
        long minLength = 0;
        long maxLength = long.MaxValue;
        if (call.User is not null)
        {
            (minLength, maxLength) = PostPolicy.Check(fields, call.NowMs);
        }

        maxLength = Math.Min(maxLength, ObjectAttributes.MaxPutBytes);
        maxLength = Math.Min(maxLength, call.Http.Request.ContentLength ?? long.MaxValue);
        return (minLength, maxLength);
    }

    /// <summary>
    /// Sets the key of the request. The actual key and bucket are also put into the fields, where the form's policy is
    /// checked against them.
    /// </summary>
    private static void ResolveTarget(S3Request request, Dictionary<string, string> fields, FileMultipartSection file)
    {
        Require(fields.TryGetValue("key", out string? template), InvalidArgument, "The field key is missing.");
        string key = template.Replace("${filename}", file.FileName, StringComparison.Ordinal);
        S3Request.CheckKey(key);
        fields["key"] = key;
        request.Key = key;

        fields.TryAdd("bucket", request.Bucket);
        Require(fields["bucket"] == request.Bucket, AccessDenied, "The form is for another bucket.");
    }

    /// <summary>
    /// Replaces the headers of the request with the fields, except for those that describe the client.
    /// </summary>
    private static void ReplaceHeaders(Dictionary<string, string> headers, Dictionary<string, string> fields)
    {
        string[] discarded = [.. headers.Keys.Where(static name => !IsKeptHeader(name))];
        foreach (string name in discarded)
        {
            headers.Remove(name);
        }

        foreach ((string name, string value) in fields)
        {
            if (name == "content-length" || IsKeptHeader(name))
            {
                continue;
            }

            string header = name == "acl" ? "x-amz-acl" : name;
            headers[header] = ToHeaderValue(value);
        }
    }

    private static bool IsKeptHeader(string name) => name is "host" or "referer" or "user-agent";

    private static Pair[] ParseTags(Dictionary<string, string> fields)
    {
        if (!fields.TryGetValue("tagging", out string? text))
        {
            return [];
        }

        XElement xml = ParseXml(Encoding.UTF8.GetBytes(text), "Tagging");
        return TagSet.FromXml(xml, TagSet.MaxForObject);
    }

    private static string GetBoundary(S3Request request)
    {
        Require(
            MediaTypeHeaderValue.TryParse(request["content-type"], out MediaTypeHeaderValue? type)
                && type.MediaType.Equals("multipart/form-data", StringComparison.OrdinalIgnoreCase)
                && type.Boundary.Length is > 0 and <= MaxBoundaryLength,
            MalformedPOSTRequest,
            "The body must be multipart/form-data."
        );
        return HeaderUtilities.RemoveQuotes(type.Boundary).ToString();
    }

    /// <summary>
    /// Reads the body up to the start of the file. The names of the fields are converted to lowercase.
    /// </summary>
    private static async Task<(Dictionary<string, string> Fields, FileMultipartSection File)> ReadFieldsAsync(
        MultipartReader reader,
        CancellationToken token
    )
    {
        try
        {
            return await ReadSectionsAsync(reader, token);
        }
        catch (Exception e) when (e is InvalidDataException or ArgumentException or InvalidOperationException)
        {
            throw new S3Exception(MalformedPOSTRequest, "The body is not valid multipart/form-data.");
        }
    }

    /// <summary>Collects the fields of a form until it reaches the field "file", which is left unread.</summary>
    private static async Task<(Dictionary<string, string> Fields, FileMultipartSection File)> ReadSectionsAsync(
        MultipartReader reader,
        CancellationToken token
    )
    {
        Dictionary<string, string> fields = [];
        byte[] buffer = new byte[MaxFieldBytes];
        int totalBytes = 0;
        while (true)
        {
            MultipartSection? section = await reader.ReadNextSectionAsync(token);
            Require(section is not null, InvalidArgument, "The field file is missing.");

            ContentDispositionHeaderValue disposition = section.GetContentDispositionHeader()
                ?? throw new InvalidDataException();
            string name = HeaderUtilities.RemoveQuotes(disposition.Name).ToString().ToLowerInvariant();
            if (name == "file")
            {
                return (fields, ToFileSection(section, disposition, name));
            }

            // A value that is too long for the buffer is cut off, but it then fails the size check below.
            int length = await section.Body.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false, token);

            // Each field counts one extra byte, so that the limit also bounds the number of empty fields.
            totalBytes += length + name.Length + 1;
            Require(
                totalBytes < MaxFieldBytes,
                MaxMessageLengthExceeded,
                "The fields before the file can have 20 KiB."
            );

            string value = Encoding.UTF8.GetString(buffer, 0, length);
            if (!fields.TryAdd(name, value))
            {
                throw new S3Exception(InvalidArgument, $"The field {name} is repeated.");
            }
        }
    }

    /// <summary>Wraps the section of a form that contains the file.</summary>
    private static FileMultipartSection ToFileSection(
        MultipartSection section,
        ContentDispositionHeaderValue disposition,
        string name
    )
    {
        // FileMultipartSection requires a file name, so a file that has none gets the name of its field.
        disposition.FileName = disposition.IsFileDisposition() ? disposition.FileName : name;
        return new FileMultipartSection(section, disposition);
    }

    /// <summary>Sends the redirect or the status that the form asks for.</summary>
    private static Task RespondAsync(S3Call call, Dictionary<string, string> fields, ObjectRecord created)
    {
        string etag = $"\"{created.Etag}\"";
        string? redirect = fields.GetValueOrDefault("success_action_redirect") ?? fields.GetValueOrDefault("redirect");
        if (Uri.TryCreate(redirect, UriKind.Absolute, out Uri? uri) && uri.Scheme is ("http" or "https"))
        {
            Redirect(call, uri, etag);
            return Task.CompletedTask;
        }

        string location = MultipartApi.GetLocation(call);
        call.Response.SetHeader("location", location);
        int status = fields.GetValueOrDefault("success_action_status") switch
        {
            "200" => StatusCodes.Status200OK,
            "201" => StatusCodes.Status201Created,
            _ => StatusCodes.Status204NoContent,
        };
        call.Http.Response.StatusCode = status;

        // Only the status 201 comes with a document.
        if (status != StatusCodes.Status201Created)
        {
            return Task.CompletedTask;
        }

        XElement result = Element(
            "PostResponse",
            Element("Location", location),
            MultipartApi.Describe(call),
            Element("ETag", etag)
        );
        return call.Response.WriteAsync(result);
    }

    /// <summary>Redirects the browser to a page, and describes the new object in the query.</summary>
    private static void Redirect(S3Call call, Uri page, string etag)
    {
        KeyValuePair<string, string?>[] query =
        [
            new("bucket", call.Request.Bucket),
            new("key", call.Key),
            new("etag", etag),
        ];
        string target = QueryHelpers.AddQueryString(page.AbsoluteUri, query);
        call.Response.SetHeader("location", ToHeaderValue(target));
        call.Http.Response.StatusCode = StatusCodes.Status303SeeOther;
    }
}
