using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Protocol;

/// <summary>The documents with which IAM and STS respond.</summary>
internal static class QueryResponse
{
    public const string ContentType = "text/xml";

    private const string IamNamespace = "https://iam.amazonaws.com/doc/2010-05-08/";
    private const string StsNamespace = "https://sts.amazonaws.com/doc/2011-06-15/";

    /// <param name="service">Either iam or sts.</param>
    /// <param name="result">The members of the result, or null if the action has none.</param>
    public static byte[] FormatResult(string service, string action, XElement?[]? result, string requestId)
    {
        XElement response = Element(
            $"{action}Response",
            result is null ? null : Element($"{action}Result", result.AsEnumerable()),
            Element("ResponseMetadata", Element("RequestId", requestId))
        );
        return FormatXml(response, service == "iam" ? IamNamespace : StsNamespace);
    }

    /// <summary>Formats an error. Only MinIO's clients check its namespace, and they expect that of STS.</summary>
    public static byte[] FormatError(S3Exception failure, string requestId)
    {
        string code = GetCode(failure.Error);
        string type = failure.HttpStatus < StatusCodes.Status500InternalServerError ? "Sender" : "Receiver";
        XElement response = Element(
            "ErrorResponse",
            Element("Error", Element("Type", type), Element("Code", code), Element("Message", failure.Message)),
            Element("RequestId", requestId)
        );
        return FormatXml(response, StsNamespace);
    }

    /// <summary>Returns the status of an error. Unlike S3, IAM and STS answer a bad session token with 403.</summary>
    public static int GetStatus(S3Exception failure) =>
        failure.Error is InvalidToken or ExpiredToken ? StatusCodes.Status403Forbidden : failure.HttpStatus;

    /// <summary>Formats a list, whose items are all named member.</summary>
    public static XElement Members<T>(string name, IEnumerable<T> items, Func<T, object> describe) =>
        Element(name, items.Select(item => Element("member", describe(item))));

    public static XElement Members(string name, IEnumerable<string> items) => Members(name, items, static text => text);

    /// <summary>Returns the code that IAM and STS have for an error of S3.</summary>
    private static string GetCode(S3Error error) =>
        error switch
        {
            InvalidAccessKeyId or InvalidToken => "InvalidClientTokenId",
            AuthorizationHeaderMalformed => "IncompleteSignature",
            InvalidArgument or InvalidURI or MaxMessageLengthExceeded => "ValidationError",
            MalformedPolicy => "MalformedPolicyDocument",
            OperationAborted => "ConcurrentModification",
            InternalError => "ServiceFailure",
            SlowDown => "Throttling",
            _ => error.ToString(),
        };
}
