using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Cairn.Client;
using Cairn.Web.Actions;
using Cairn.Web.Hosting;
using Cairn.Web.Login;
using Cairn.Web.Queries;

namespace Cairn.Web.Api;

/// <summary>
/// Serves the JSON API. It authenticates the caller, and leaves authorization to the monitors and the OSDs.
/// </summary>
internal sealed class ApiHandler(
    CairnAdmin console,
    SessionRegistry sessions,
    QueryCache cache,
    ClusterSampler sampler,
    bool hasOidc,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>
    /// Another site can send this header only after a CORS preflight, which the console never grants.
    /// </summary>
    public const string CsrfHeader = "Cairn-Console";

    private const int MaxAuditedLength = 450,
        MaxLength = 4096;

    private static readonly TimeSpan PlanTimeout = TimeSpan.FromSeconds(15);
    private static readonly Lazy<ResponseBody> Description = new(static () =>
        new(System.Text.Encoding.UTF8.GetBytes(OpenApiDocument.Text))
    );

    public async Task ServeAsync(HttpContext context)
    {
        try
        {
            await RouteAsync(context);
        }
        catch (Exception e) when (!context.Response.HasStarted && !context.RequestAborted.IsCancellationRequested)
        {
            AdminException error = Explain(e);
            await ResponseBody.From(new ApiError(error.Code, error.Message)).WriteAsync(context, GetHttpStatus(error));
        }
        catch (Exception) when (context.RequestAborted.IsCancellationRequested)
        {
            // The browser has moved to another page.
        }
    }

    public static AdminException Explain(Exception e) =>
        e switch
        {
            JsonException or BadHttpRequestException or ArgumentException or FormatException or OverflowException =>
                new(ErrorCode.InvalidArgument, e.Message),
            OperationCanceledException => new(ErrorCode.TimedOut, "the cluster did not answer in time"),
            _ => AdminException.From(e),
        };

    /// <summary>Whether the same request may succeed when the cluster is available again.</summary>
    public static bool IsOutage(AdminException error) =>
        error.Status is CairnStatus.Unreachable or CairnStatus.TimedOut || error.Reason == ErrorCode.PgUnavailable;

    private static int GetHttpStatus(AdminException error) =>
        error switch
        {
            { Reason: ErrorCode.TokenInvalid } => StatusCodes.Status401Unauthorized,
            { Status: CairnStatus.PermissionDenied } => StatusCodes.Status403Forbidden,
            { Status: CairnStatus.InvalidArgument } => StatusCodes.Status400BadRequest,
            { Status: CairnStatus.NotFound } or { InnerException: CairnException { Status: CairnStatus.NotFound } } =>
                StatusCodes.Status404NotFound,
            _ => IsOutage(error) ? StatusCodes.Status503ServiceUnavailable : StatusCodes.Status409Conflict,
        };

    private static async Task<T> ReadAsync<T>(HttpContext context, JsonTypeInfo<T> type) =>
        await JsonSerializer.DeserializeAsync(context.Request.Body, type, context.RequestAborted)
        ?? throw new JsonException("the request must be a JSON object");

    private async Task RouteAsync(HttpContext context)
    {
        HttpRequest request = context.Request;
        if (
            !HttpMethods.IsGet(request.Method)
            && (request.Headers[CsrfHeader] != "1" || request.Headers["Sec-Fetch-Site"] is [not "same-origin", ..])
        )
        {
            throw new AdminException(
                ErrorCode.PermissionDenied,
                $"a change must come from the console, with the header '{CsrfHeader}: 1'"
            );
        }

        // Such a console receives no more maps, so it would never learn that a user has been removed.
        if (sampler.IsRefused && request.Path != "/api/openapi.json")
        {
            throw new AdminException(
                ErrorCode.Unavailable,
                $"the monitors refuse the console itself: {sampler.Outage}"
            );
        }

        await (
            (request.Method, (request.Path.Value ?? "").Split('/')) switch
            {
                ("GET", ["", "api", "openapi.json"]) => Description.Value.WriteAsync(context),
                ("GET", ["", "api", "session"]) => WriteSessionAsync(context, sessions.Find(context)?.User),
                ("POST", ["", "api", "session"]) => WriteSessionAsync(
                    context,
                    await sessions.LogInAsync(
                        context,
                        (await ReadAsync(context, WebJsonContext.Default.LoginRequest)).Token
                    )
                ),
                ("DELETE", ["", "api", "session"]) => WriteSessionAsync(context, sessions.LogOut(context)),
                ("GET", ["", "api", "jobs"]) => ResponseBody
                    .From(sessions.Require(context).Account.ListJobs())
                    .WriteAsync(context),
                ("GET", ["", "api", var name]) when QueryCatalog.Find(name) is { } query => QueryAsync(context, query),
                ("POST", ["", "api", "actions", var id, .. ([] or ["preview"]) and var rest])
                    when ActionCatalog.Find(id) is { } action => ActAsync(context, action, isPreview: rest.Length > 0),
                _ => throw new AdminException(
                    ErrorCode.NotFound,
                    "there is no such resource; /api/openapi.json describes the API"
                ),
            }
        );
    }

    private Task WriteSessionAsync(HttpContext context, WebUser? user) =>
        ResponseBody.From(new SessionInfo(user, hasOidc, user is null ? [] : ActionCatalog.All)).WriteAsync(context);

    private async Task QueryAsync(HttpContext context, ConsoleQuery query)
    {
        Session session = sessions.Require(context);
        IQueryCollection given = context.Request.Query;
        if (given.Any(p => !query.Parameters.Contains(p.Key) || p.Value is not [{ Length: <= 1024 }]))
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"the parameters are: {string.Join(", ", query.Parameters)}"
            );
        }

        string[] values = [.. query.Parameters.Select(name => $"{given[name]}")];
        bool isShared = query.IsShared && session.User.CanReadStatus;
        QueryKey key = new(
            query.Name,
            isShared ? "" : $"{session.User}",
            string.Join('/', values.Select(Uri.EscapeDataString))
        );
        Task<ResponseBody> FetchAsync(CairnAdmin admin, CancellationToken token) =>
            query.FetchAsync(new(admin, sampler, isShared, values, time, token));

        // A shared answer must not depend on who has asked for it first, so the console fetches it as itself.
        CachedResult result = await session.Account.UseAsync(_ =>
            cache.GetAsync(
                key,
                token =>
                    isShared ? FetchAsync(console, token) : session.Account.UseAsync(user => FetchAsync(user, token)),
                sampler.Outage
            )
        );
        if (result.Problem is { } problem)
        {
            context.Response.Headers["Cairn-Stale"] = Uri.EscapeDataString(problem);
        }

        context.Response.Headers["Cairn-Age"] = $"{(long)result.Age.TotalSeconds}";
        await result.Body.WriteAsync(context);
    }

    private async Task ActAsync(HttpContext context, ConsoleAction action, bool isPreview)
    {
        Session session = sessions.Require(context);
        ActionRequest request = await ReadAsync(context, WebJsonContext.Default.ActionRequest);
        ActionArguments arguments = new(action, request.Arguments);
        string command =
            arguments.FormatCommand() is var line && line.Length <= (action.NeedsAudit ? MaxAuditedLength : MaxLength)
                ? line
                : throw new AdminException(
                    ErrorCode.InvalidArgument,
                    "the command would be too long for the log; select fewer items"
                );
        using CancellationTokenSource limit = new(PlanTimeout, time);
        ActionPlan plan = sampler.Outage is { } outage
            ? throw new AdminException(ErrorCode.MonitorUnreachable, $"nothing can be changed now: {outage}")
            : await session.Account.UseAsync(admin => action.Plan(new(admin, arguments, limit.Token)));
        if (isPreview)
        {
            await ResponseBody
                .From(new ActionPreview($"cairn {command}", plan.Effects, plan.Verdict, plan.Confirm, plan.Identity))
                .WriteAsync(context);
            return;
        }

        // The caller decides how long its request takes to arrive.
        sessions.Require(context);
        plan.RequireConsent(request);
        logger.ActionStarted(session.User.Name, context.Connection.RemoteIpAddress?.ToString(), command);
        Job job = session.Account.StartJob(session, command, action.IsLong, async (admin, run) =>
        {
            try
            {
                return await plan.RunAsync(admin, command, action.NeedsAudit, run);
            }
            finally
            {
                cache.Invalidate();
            }
        });

        // The job continues if the tab is closed. A result that has been delivered is not kept, because it may contain
        // a secret.
        await Task.WhenAny(job.Result, Task.Delay(TimeSpan.FromSeconds(action.IsLong ? 2 : 20), time));
        if (job.Result.IsCompleted)
        {
            session.Account.Forget(job);
            _ = job.IsRevoked ? sessions.Require(context) : null;
            await job.Result;
        }

        JobInfo info = job.Describe();
        await ResponseBody
            .From(info)
            .WriteAsync(context, info.IsRunning ? StatusCodes.Status202Accepted : StatusCodes.Status200OK);
    }
}
