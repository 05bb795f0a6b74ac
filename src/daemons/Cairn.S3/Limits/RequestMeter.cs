using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using Cairn.Buckets.Data;
using Cairn.Daemons;
using Cairn.Messaging;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.Primitives;

namespace Cairn.S3.Limits;

/// <summary>
/// Charges the work of one request to its party, and makes the request wait while that party is over a limit. After the
/// admission, its parallel steps may call it concurrently.
/// </summary>
internal sealed class RequestMeter
{
    // Less work than this is collected without waiting, so that a small request visits the scheduler only at its start
    // and its end.
    private const long QuantumCost = 4000;
    private const long QuantumBytes = 64 << 10;

    private const int MaxOrdinaryHeadBytes = 16 << 10;

    /// <summary>The time for which Kestrel would discard a body.</summary>
    private static readonly TimeSpan DiscardTimeout = TimeSpan.FromSeconds(5);

    private readonly RequestLimiter _limiter;
    private readonly HttpContext _http;
    private readonly LimitedConnection _connection;
    private PartyId? _party;
    private bool _isAdmitted;
    private long _uncharged;
    private long _unchargedBytes;

    public RequestMeter(RequestLimiter limiter, HttpContext http)
    {
        _limiter = limiter;
        _http = http;
        _connection = LimitedConnection.Of(http);
        _connection.OnRequestReceived();

        long headBytes = MeasureHead(http);
        HasLargeHead = headBytes > MaxOrdinaryHeadBytes;
        _uncharged = WorkPrices.OfText(headBytes);
    }

    /// <summary>
    /// Whether the request line and the headers take so much memory that neither a queue nor an idle connection may keep
    /// them.
    /// </summary>
    public bool HasLargeHead { get; }

    /// <summary>The party's share of the large buffers. It is null until the request has been admitted.</summary>
    public BufferBudget? Buffers { get; private set; }

    /// <summary>The party of a request that has no user.</summary>
    public PartyId Address =>
        new(AddressLimiter.GetName(_http.Connection.RemoteIpAddress ?? IPAddress.None), IsUser: false);

    public static RequestMeter Of(HttpContext http) => http.Features.GetRequiredFeature<RequestMeter>();

    /// <summary>Waits until the request may start. If it already has a place, it gives that up first.</summary>
    /// <param name="user">The record with the party's own limits, or null.</param>
    /// <returns>Whether it has had to wait.</returns>
    /// <exception cref="S3Exception">SlowDown.</exception>
    public async ValueTask<bool> AdmitAsync(PartyId party, UserRecord? user, Work work)
    {
        Finish();
        _party = party;
        RequestLimiter.Admission admission = await _limiter.AdmitAsync(
            party,
            user,
            work,
            HasLargeHead,
            _http.RequestAborted
        );
        _isAdmitted = true;
        Buffers = admission.Buffers;

        bool isNewConnection = _connection.BeginServing();
        if (isNewConnection && _http.Request.IsHttps)
        {
            Charge(new Work(WorkPrices.TlsHandshake));
        }

        return admission.HasWaited;
    }

    /// <summary>
    /// Waits for the turn of the request's address, and charges it for work that the client cannot prolong. Such work needs
    /// no place.
    /// </summary>
    public ValueTask WaitWithoutPlaceAsync(Work work) => _limiter.ContinueAsync(Address, work, _http.RequestAborted);

    /// <summary>Rents memory for a request that has no place yet. If that memory runs short, connections are evicted.</summary>
    public IMemoryOwner<byte> RentIdleMemory(int minBytes) => _limiter.Sockets.Rent(minBytes);

    /// <summary>
    /// Charges for a failure. A request that has failed before it had a party, for example with a wrong signature, first
    /// waits for the turn of its address. The user whose access key it names pays nothing.
    /// </summary>
    /// <returns>The error to send, which is SlowDown if that turn has not come.</returns>
    public async ValueTask<S3Exception> ChargeFailureAsync(S3Exception failure)
    {
        Charge(new Work(WorkPrices.Failure));
        bool isClientError = failure.HttpStatus < StatusCodes.Status500InternalServerError;
        if (_party is not null || !isClientError)
        {
            return failure;
        }

        try
        {
            await AdmitAsync(Address, user: null, new Work(WorkPrices.Request, Requests: 1));
            return failure;
        }
        catch (S3Exception refusal)
        {
            return refusal;
        }
        catch (OperationCanceledException)
        {
            return failure;
        }
    }

    /// <summary>Charges for work without waiting. The party's later work waits for it.</summary>
    public void Charge(Work work)
    {
        Interlocked.Add(ref _uncharged, work.Cost);
        Interlocked.Add(ref _unchargedBytes, work.Bytes);
    }

    /// <summary>Charges for a step, and waits if the party is over a limit.</summary>
    /// <exception cref="OperationCanceledException">The client has disconnected.</exception>
    public ValueTask PaceAsync(Work work) => PaceAsync(work, _http.RequestAborted);

    /// <summary>Waits until the party is within its limits, before work whose cost is known only afterward.</summary>
    public ValueTask WaitForTurnAsync() => WaitForTurnAsync(_http.RequestAborted);

    /// <summary>
    /// Ends the response, and discards the rest of a long body at the party's pace. Kestrel would otherwise receive it as
    /// fast as it can, although the request has been refused.
    /// </summary>
    public async ValueTask DiscardUnreadBodyAsync()
    {
        HttpRequest request = _http.Request;
        bool mayBeLong = request.ContentLength > QuantumBytes || request.Headers.TransferEncoding.Count > 0;
        if (!mayBeLong || _http.RequestAborted.IsCancellationRequested)
        {
            return;
        }

        try
        {
            // Reading before the response has started would ask the client for the body.
            await _http.Response.CompleteAsync();
            using TimeoutSource timeout = new(DiscardTimeout, _limiter.Time, _http.RequestAborted);
            bool isComplete = false;
            while (!isComplete)
            {
                isComplete = await DiscardPieceAsync(request.BodyReader, timeout.Token);
            }
        }
        catch (Exception e) when (e is IOException or OperationCanceledException or InvalidOperationException)
        {
            // The body is too long, or the request has failed because it could not be read. If it is malformed, Kestrel
            // closes the connection itself, after it has sent the response.
            if (e is OperationCanceledException)
            {
                _http.Abort();
            }
        }
    }

    /// <summary>Charges for the remaining work, and releases the request's place if it has one.</summary>
    public void Finish()
    {
        if (_isAdmitted)
        {
            _isAdmitted = false;
            _limiter.Finish(_party!.Value, TakeUncharged());
            _connection.EndServing();
        }
    }

    private static long MeasureHead(HttpContext http)
    {
        long bytes = http.Features.GetRequiredFeature<IHttpRequestFeature>().RawTarget.Length;
        foreach ((string name, StringValues values) in http.Request.Headers)
        {
            foreach (string? value in values)
            {
                bytes += name.Length + (value?.Length ?? 0);
            }
        }

        return bytes;
    }

    /// <returns>Whether the body has ended.</returns>
    private async ValueTask<bool> DiscardPieceAsync(PipeReader body, CancellationToken token)
    {
        ReadResult read = await body.ReadAsync(token);
        long bytes = read.Buffer.Length;
        body.AdvanceTo(read.Buffer.End);
        if (read.IsCompleted)
        {
            return true;
        }

        await PaceAsync(WorkPrices.OfReceiving(bytes), token);
        return false;
    }

    private ValueTask PaceAsync(Work work, CancellationToken token)
    {
        token.ThrowIfCancellationRequested();
        Charge(work);
        bool isDue = Volatile.Read(ref _uncharged) >= QuantumCost || Volatile.Read(ref _unchargedBytes) >= QuantumBytes;
        return isDue ? WaitForTurnAsync(token) : ValueTask.CompletedTask;
    }

    private async ValueTask WaitForTurnAsync(CancellationToken token)
    {
        Work work = TakeUncharged();
        try
        {
            await _limiter.ContinueAsync(_party ?? Address, work, token);
        }
        catch (OperationCanceledException)
        {
            // A client must not avoid paying by disconnecting.
            Charge(work);
            throw;
        }
    }

    private Work TakeUncharged() =>
        new(Interlocked.Exchange(ref _uncharged, 0), Interlocked.Exchange(ref _unchargedBytes, 0));
}
