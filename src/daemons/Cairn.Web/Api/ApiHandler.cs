using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Cairn.Client;
using Cairn.Web.Actions;
using Cairn.Web.Hosting;
using Cairn.Web.Login;
using Cairn.Web.Queries;
using Microsoft.Extensions.Primitives;

namespace Cairn.Web.Api;

/// <summary>
/// Serves the routes of <see cref="ApiEndpoints"/>. It authenticates the caller, and leaves authorization to the
/// monitors and the OSDs.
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
    private const int MaxAuditedCommandLength = 450;
    private const int MaxCommandLength = 4096;
    private const int MaxParameterLength = 1024;

    private static readonly TimeSpan PlanTimeout = TimeSpan.FromSeconds(15);

    /// <summary>How long a request waits for its action, before it answers that the outcome is unknown.</summary>
    private static readonly TimeSpan ActionWait = TimeSpan.FromSeconds(20);

    /// <summary>
    /// The middleware between the router and the endpoints. It makes the checks that apply to every request, and turns
    /// any exception into an error response.
    /// </summary>
    public async Task ServeAsync(HttpContext context, RequestDelegate endpoint)
    {
        try
        {
            CheckRequest(context);
            await endpoint(context);
        }
        catch (Exception e) when (!context.Response.HasStarted && !context.RequestAborted.IsCancellationRequested)
        {
            AdminException error = Explain(e);
            ResponseBody body = ResponseBody.From(new ApiError(error.Code, error.Message));
            await body.WriteAsync(context, GetHttpStatus(error));
        }
        catch (Exception) when (context.RequestAborted.IsCancellationRequested)
        {
            // The browser has moved to another page.
        }
    }

    /// <summary>Converts any exception to the error that the user is shown.</summary>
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

    private static int GetHttpStatus(AdminException error)
    {
        if (error.Reason == ErrorCode.TokenInvalid)
        {
            return StatusCodes.Status401Unauthorized;
        }

        if (error.Status == CairnStatus.PermissionDenied)
        {
            return StatusCodes.Status403Forbidden;
        }

        if (error.Status == CairnStatus.InvalidArgument)
        {
            return StatusCodes.Status400BadRequest;
        }

        bool isCauseNotFound = error.InnerException is CairnException { Status: CairnStatus.NotFound };
        if (error.Status == CairnStatus.NotFound || isCauseNotFound)
        {
            return StatusCodes.Status404NotFound;
        }

        return IsOutage(error) ? StatusCodes.Status503ServiceUnavailable : StatusCodes.Status409Conflict;
    }

    private static async Task<T> ReadAsync<T>(HttpContext context, JsonTypeInfo<T> type) =>
        await JsonSerializer.DeserializeAsync(context.Request.Body, type, context.RequestAborted)
        ?? throw new JsonException("the request must be a JSON object");

    /// <summary>
    /// Refuses cross-site changes, requests that cannot be authenticated safely, and requests without a route.
    /// </summary>
    private void CheckRequest(HttpContext context)
    {
        HttpRequest request = context.Request;
        if (!HttpMethods.IsGet(request.Method) && !IsFromConsole(request))
        {
            throw new AdminException(
                ErrorCode.PermissionDenied,
                $"a change must come from the console, with the header '{BrowserKey.Header}: 1'"
            );
        }

        // If the monitors refuse the console's own client, it receives no more maps, so it would never learn that a
        // user has been removed. Only the description of the API is still served.
        if (sampler.IsRefused && request.Path != ApiEndpoints.DescriptionPath)
        {
            throw new AdminException(
                ErrorCode.Unavailable,
                $"the monitors refuse the console itself: {sampler.Outage}"
            );
        }

        if (!ApiEndpoints.HasExactMatch(context))
        {
            throw new AdminException(
                ErrorCode.NotFound,
                $"there is no such resource; {ApiEndpoints.DescriptionPath} describes the API"
            );
        }
    }

    /// <summary>
    /// Whether the request has the console's header, and the browser does not report that it comes from another origin.
    /// </summary>
    private static bool IsFromConsole(HttpRequest request) =>
        BrowserKey.Read(request) is not null && !BrowserKey.IsFromElsewhere(request);

    public Task ShowSessionAsync(HttpContext context) => WriteSessionAsync(context, sessions.Find(context)?.User);

    public async Task LogInAsync(HttpContext context)
    {
        LoginRequest request = await ReadAsync(context, WebJsonContext.Default.LoginRequest);
        WebUser user = await sessions.LogInAsync(context, request.Token);
        await WriteSessionAsync(context, user);
    }

    public Task LogOutAsync(HttpContext context)
    {
        sessions.LogOut(context);
        return WriteSessionAsync(context, user: null);
    }

    private Task WriteSessionAsync(HttpContext context, WebUser? user)
    {
        IReadOnlyList<ConsoleAction> actions = user is null ? [] : ActionCatalog.All;
        SessionInfo info = new(user, hasOidc, actions);
        return ResponseBody.From(info).WriteAsync(context);
    }

    public async Task QueryAsync(HttpContext context, ConsoleQuery query)
    {
        Session session = sessions.Require(context);
        string[] values = ReadParameters(context.Request.Query, query);

        CachedResult result = await GetResultAsync(session, query, values);
        if (result.Problem is not null)
        {
            context.Response.Headers["Cairn-Stale"] = Uri.EscapeDataString(result.Problem);
        }

        context.Response.Headers["Cairn-Age"] = $"{(long)result.Age.TotalSeconds}";
        await result.Body.WriteAsync(context);
    }

    /// <returns>The values, in the order in which the query declares its parameters. An absent one is empty.</returns>
    private static string[] ReadParameters(IQueryCollection given, ConsoleQuery query)
    {
        foreach ((string name, StringValues values) in given)
        {
            bool isOneShortValue = values.Count == 1 && values[0] is { Length: <= MaxParameterLength };
            if (!query.Parameters.Contains(name) || !isOneShortValue)
            {
                string expected = string.Join(", ", query.Parameters);
                throw new AdminException(ErrorCode.InvalidArgument, $"the parameters are: {expected}");
            }
        }

        return [.. query.Parameters.Select(name => $"{given[name]}")];
    }

    /// <summary>Answers a query through the cache. The wait counts as one of the user's calls.</summary>
    private Task<CachedResult> GetResultAsync(Session session, ConsoleQuery query, string[] values)
    {
        // All users who can read the status have one cache entry for a shared query, whose reader is empty. Any other
        // answer is cached for its user alone.
        bool isShared = query.IsShared && session.User.CanReadStatus;
        string reader = isShared ? "" : $"{session.User}";
        string parameters = string.Join('/', values.Select(Uri.EscapeDataString));
        QueryKey key = new(query.Name, reader, parameters);
        return session.Account.UseAsync(_ =>
            cache.GetAsync(key, token => FetchAnswerAsync(session, query, values, isShared, token), sampler.Outage)
        );
    }

    /// <summary>
    /// Sends a query as the user. A shared answer must not depend on who has asked for it first, so the console fetches
    /// that as itself.
    /// </summary>
    private Task<ResponseBody> FetchAnswerAsync(
        Session session,
        ConsoleQuery query,
        string[] values,
        bool isShared,
        CancellationToken token
    )
    {
        if (isShared)
        {
            return query.FetchAsync(new QueryContext(console, sampler, CanReadStatus: true, values, time, token));
        }

        return session.Account.UseAsync(user =>
            query.FetchAsync(new QueryContext(user, sampler, CanReadStatus: false, values, time, token))
        );
    }

    /// <summary>Plans an action as the user, and shows the plan.</summary>
    public async Task PreviewActionAsync(HttpContext context, ConsoleAction action)
    {
        Session session = sessions.Require(context);
        ActionRequest request = await ReadAsync(context, WebJsonContext.Default.ActionRequest);
        ActionArguments arguments = new(action, request.Arguments);
        string command = FormatCommandForLog(action, arguments);

        using CancellationTokenSource planDeadline = new(PlanTimeout, time);
        ActionPlan plan = await PlanAsync(session, action, arguments, planDeadline.Token);

        string? denial = GetManagementDenial(session.User, action);
        Verdict? verdict = denial is null ? plan.Verdict : new Verdict(denial);
        ActionPreview preview = new($"cairn {command}", plan.Effects, verdict, plan.Confirm, plan.Identity);
        await ResponseBody.From(preview).WriteAsync(context);
    }

    /// <summary>Plans an action as the user, and runs it.</summary>
    public async Task RunActionAsync(HttpContext context, ConsoleAction action)
    {
        Session session = sessions.Require(context);
        ActionRequest request = await ReadAsync(context, WebJsonContext.Default.ActionRequest);
        ActionArguments arguments = new(action, request.Arguments);
        string command = FormatCommandForLog(action, arguments);

        using CancellationTokenSource planDeadline = new(PlanTimeout, time);
        ActionPlan plan = await PlanAsync(session, action, arguments, planDeadline.Token);

        // The session is checked again, because the caller decides how long the body of its request takes to arrive.
        sessions.Require(context);
        string? denial = GetManagementDenial(session.User, action);
        if (denial is not null)
        {
            throw new AdminException(ErrorCode.PermissionDenied, denial);
        }

        plan.RequireConsent(request);

        logger.ActionStarted(session.User.Name, context.Connection.RemoteIpAddress?.ToString(), command);
        ActionRun run = new(session.IsAdmitted);
        Task<string> running = session.Account.RunAsync(action, run, RunPlanAsync);

        // The action continues if the tab is closed, or if this wait ends first.
        await Task.WhenAny(running, run.EarlyResult, Task.Delay(ActionWait, time));
        Task<ActionResult> result = GetPresentResultAsync(run, running);

        // If the user's rights have been revoked, this throws an authentication error, which replaces the result.
        if (run.Token.IsCancellationRequested)
        {
            sessions.Require(context);
        }

        ActionResult answer = await result;
        int status = answer.IsOutcomeUnknown ? StatusCodes.Status202Accepted : StatusCodes.Status200OK;
        await ResponseBody.From(answer).WriteAsync(context, status);

        async Task<string> RunPlanAsync(CairnAdmin admin)
        {
            try
            {
                return await plan.RunAsync(admin, command, action.NeedsAudit, run);
            }
            finally
            {
                cache.Invalidate();
            }
        }
    }

    /// <summary>
    /// Explains in the console's terms why the monitors would refuse an action that manages access, or returns null.
    /// </summary>
    private static string? GetManagementDenial(WebUser user, ConsoleAction action)
    {
        if (!action.ManagesAccess || user.CanManageAccess)
        {
            return null;
        }

        return $"the console is not allowed to manage access for {user.Name}; run the equivalent command on a host "
            + $"instead, or ask an administrator for 'cairn web allow {user.Name} --manage-access'";
    }

    /// <summary>Planning only reads the cluster. It is done for a preview, and again before the action runs.</summary>
    private Task<ActionPlan> PlanAsync(
        Session session,
        ConsoleAction action,
        ActionArguments arguments,
        CancellationToken deadline
    )
    {
        string? outage = sampler.Outage;
        if (outage is not null)
        {
            throw new AdminException(ErrorCode.MonitorUnreachable, $"nothing can be changed now: {outage}");
        }

        return session.Account.UseAsync(admin => action.Plan(new PlanContext(admin, arguments, deadline)));
    }

    private static string FormatCommandForLog(ConsoleAction action, ActionArguments arguments)
    {
        string command = arguments.FormatCommand();
        int maxLength = action.NeedsAudit ? MaxAuditedCommandLength : MaxCommandLength;
        if (command.Length > maxLength)
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                "the command would be too long for the log; select fewer items"
            );
        }

        return command;
    }

    /// <summary>Returns what is known of an action without waiting for it, or fails with the action's error.</summary>
    private async Task<ActionResult> GetPresentResultAsync(ActionRun run, Task<string> running)
    {
        if (running.IsCompleted)
        {
            string message = await running;
            return new ActionResult(message, run.Operation);
        }

        if (run.EarlyResult.IsCompleted)
        {
            // The next listing must contain the new operation.
            cache.Invalidate();
            return await run.EarlyResult;
        }

        return new ActionResult(
            "it is still running, so its outcome is unknown; check the log before you repeat it",
            IsOutcomeUnknown: true
        );
    }
}
