using System.IO.Pipelines;
using System.Text;
using Microsoft.AspNetCore.WebUtilities;
using Microsoft.Net.Http.Headers;

namespace Cairn.S3.Api;

/// <summary>Uploads from HTML forms. The fields take the place of the headers of a PUT.</summary>
internal static class FormApi
{
    /// <summary>S3's limit for everything that precedes the file.</summary>
    private const int MaxFieldBytes = 20 << 10;

    public static async Task PostAsync(S3Call call)
    {
        // A signature of the headers would not cover the fields.
        Require(call.User is null, InvalidArgument, "A form must be signed with its policy.");
        (Dictionary<string, string> fields, FileMultipartSection file) = await ReadFieldsAsync(call);
        Require(fields.TryGetValue("key", out string? key), InvalidArgument, "The field key is missing.");
        call.Request.Key = fields["key"] = S3Request.CheckKey(
            key.Replace("${filename}", file.FileName, StringComparison.Ordinal)
        );
        Require(
            fields.TryAdd("bucket", call.Request.Bucket) || fields["bucket"] == call.Request.Bucket,
            AccessDenied,
            "The form is for another bucket."
        );
        await call.AuthenticateAsync(PostPolicy.GetSignature(fields));
        (long min, long max) = call.User is null ? (0, long.MaxValue) : PostPolicy.Check(fields, call.NowMs);
        max = Math.Min(Math.Min(max, ObjectAttributes.MaxPutBytes), call.Http.Request.ContentLength ?? long.MaxValue);

        Dictionary<string, string> headers = call.Request.Headers;
        headers
            .Keys.Where(static name => name is not ("host" or "referer" or "user-agent"))
            .ToList()
            .ForEach(name => headers.Remove(name));
        foreach (
            (string name, string value) in fields.Where(static field =>
                field.Key is not ("content-length" or "host" or "referer" or "user-agent")
            )
        )
        {
            headers[name == "acl" ? "x-amz-acl" : name] = ToHeaderValue(value);
        }

        S3Router.CheckHeaders(call.Request);
        call.NewTags = fields.TryGetValue("tagging", out string? tags)
            ? TagSet.FromXml(ParseXml(Encoding.UTF8.GetBytes(tags), "Tagging"), TagSet.MaxForObject)
            : [];
        ObjectRecord attributes = await ObjectAttributes.FromRequestAsync(call);
        max = max <= 1 << 20 ? max : await call.Bucket.LimitLengthAsync(call.Key, 0, max, call.Token);
        PipeReader reader = PipeReader.Create(file.Section.Body, new StreamPipeReaderOptions(bufferSize: 16 << 10));
        try
        {
            using VerifiedBody body = new(reader, new PayloadVerifier(call.Request, null));
            await RespondAsync(call, fields, await ObjectApi.StoreAsync(call, attributes, body, max, min));
        }
        finally
        {
            await reader.CompleteAsync();
        }
    }

    private static async Task<(Dictionary<string, string>, FileMultipartSection)> ReadFieldsAsync(S3Call call)
    {
        Require(
            MediaTypeHeaderValue.TryParse(call.Request["content-type"], out MediaTypeHeaderValue? type)
                && type.MediaType.Equals("multipart/form-data", StringComparison.OrdinalIgnoreCase)
                && type.Boundary.Length is > 0 and <= 128,
            MalformedPOSTRequest,
            "The body must be multipart/form-data."
        );
        call.MarkBodyRead();
        MultipartReader reader = new(
            HeaderUtilities.RemoveQuotes(type.Boundary).ToString(),
            call.Http.Request.Body,
            16 << 10
        )
        {
            HeadersLengthLimit = 4096,
        };
        Dictionary<string, string> fields = [];
        byte[] buffer = new byte[MaxFieldBytes];
        try
        {
            for (int room = buffer.Length; await reader.ReadNextSectionAsync(call.Token) is { } section; )
            {
                ContentDispositionHeaderValue disposition = section.GetContentDispositionHeader()
                    ?? throw new InvalidDataException();
                string name = HeaderUtilities.RemoveQuotes(disposition.Name).ToString().ToLowerInvariant();
                if (name == "file")
                {
                    disposition.FileName = disposition.IsFileDisposition() ? disposition.FileName : name;
                    return (fields, new FileMultipartSection(section, disposition));
                }

                int length = await section.Body.ReadAtLeastAsync(
                    buffer,
                    buffer.Length,
                    throwOnEndOfStream: false,
                    call.Token
                );
                Require(
                    (room -= length + name.Length + 1) > 0,
                    MaxMessageLengthExceeded,
                    "The fields before the file can have 20 KiB."
                );
                Require(
                    fields.TryAdd(name, Encoding.UTF8.GetString(buffer, 0, length)),
                    InvalidArgument,
                    $"The field {name} is repeated."
                );
            }
        }
        catch (Exception e) when (e is InvalidDataException or ArgumentException or InvalidOperationException)
        {
            throw new S3Exception(MalformedPOSTRequest, "The body is not valid multipart/form-data.");
        }

        throw new S3Exception(InvalidArgument, "The field file is missing.");
    }

    private static Task RespondAsync(S3Call call, Dictionary<string, string> fields, ObjectRecord created)
    {
        string etag = $"\"{created.Etag}\"",
            location = MultipartApi.GetLocation(call);
        string? redirect = fields.GetValueOrDefault("success_action_redirect") ?? fields.GetValueOrDefault("redirect");
        bool isRedirect = Uri.TryCreate(redirect, UriKind.Absolute, out Uri? uri) && uri.Scheme is "http" or "https";
        call.SetHeader(
            "location",
            !isRedirect
                ? location
                : ToHeaderValue(
                    QueryHelpers.AddQueryString(
                        uri!.AbsoluteUri,
                        (KeyValuePair<string, string?>[])
                            [new("bucket", call.Request.Bucket), new("key", call.Key), new("etag", etag)]
                    )
                )
        );
        call.Http.Response.StatusCode = isRedirect
            ? 303
            : fields.GetValueOrDefault("success_action_status") switch
            {
                "200" => 200,
                "201" => 201,
                _ => 204,
            };
        return call.Http.Response.StatusCode != 201
            ? Task.CompletedTask
            : call.WriteAsync(
                Element(
                    "PostResponse",
                    Element("Location", location),
                    MultipartApi.Describe(call),
                    Element("ETag", etag)
                )
            );
    }
}
