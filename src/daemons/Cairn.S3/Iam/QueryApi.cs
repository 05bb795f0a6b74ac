using Cairn.S3.Api;
using Cairn.S3.Limits;
using Microsoft.AspNetCore.Http;

namespace Cairn.S3.Iam;

/// <summary>An action of IAM or STS.</summary>
/// <param name="Service">Either iam or sts.</param>
/// <param name="Parameters">The parameters that it honors. Any other is refused.</param>
/// <param name="RunAsync">
/// Authorizes and runs it, and returns the members of its result, or null if it has none.
/// </param>
internal sealed record QueryAction(
    string Service,
    string[] Parameters,
    Func<S3Call, QueryRequest, Task<XElement?[]?>> RunAsync
)
{
    /// <summary>False if a parameter proves the caller's identity instead.</summary>
    public bool NeedsSignature { get; init; } = true;
}

/// <summary>
/// Serves IAM and STS. Like a POST form, such a request is anonymous until its body has been read, which its signature
/// covers.
/// </summary>
internal static class QueryApi
{
    /// <summary>Reads a request, and selects its operation.</summary>
    public static async Task<S3Operation> RouteAsync(S3Call call)
    {
        byte[] body = await call.Body.ReadDocumentAsync(QueryRequest.MaxBodyBytes);
        QueryRequest query = new(call.Request, body);
        QueryAction action = StsApi.Actions.GetValueOrDefault(query.Action)
            ?? IamActions.All.GetValueOrDefault(query.Action)
            ?? throw new S3Exception(
                InvalidAction,
                $"The action {QueryRequest.Shorten(query.Action)} is not implemented."
            );
        return new S3Operation(query.Action, _ => RunAsync(call, query, action));
    }

    public static Task WriteErrorAsync(HttpResponse response, S3Exception failure, string requestId)
    {
        response.StatusCode = QueryResponse.GetStatus(failure);
        byte[] document = QueryResponse.FormatError(failure, requestId);
        return S3Response.WriteAsync(response, document, QueryResponse.ContentType, Declaration);
    }

    /// <summary>Refuses the request unless the evaluator has allowed it.</summary>
    public static void RequireAllowed(AccessDecision decision, AccessRequest asked)
    {
        if (decision != AccessDecision.Allowed)
        {
            throw CreateAccessDenied(asked.Action.Name);
        }
    }

    /// <summary>The message omits the resource, whose path would reveal that it exists.</summary>
    public static S3Exception CreateAccessDenied(string action) =>
        new(AccessDenied, $"Access denied: {action} is not allowed.");

    private static async Task RunAsync(S3Call call, QueryRequest query, QueryAction action)
    {
        if (action.NeedsSignature)
        {
            await call.Authenticator.AuthenticateAsync(query.ParseSignature(action.Service, call.NowMs));
            await call.AdmitAsync(WorkPrices.OfQuery(action.Service, query.Action));
        }
        else
        {
            await call.Meter.WaitWithoutPlaceAsync(WorkPrices.OfTokenExchange);
        }

        query.AllowOnly(action.Parameters);
        XElement?[]? result = await action.RunAsync(call, query);

        string requestId = call.Http.Response.Headers["x-amz-request-id"].ToString();
        byte[] document = QueryResponse.FormatResult(action.Service, query.Action, result, requestId);
        call.Response.SetHeader("x-amzn-requestid", requestId);
        call.Response.SetHeader("cache-control", "no-store");
        await call.Response.WriteAsync(document, QueryResponse.ContentType, Declaration);
    }
}
