#!/usr/bin/env escript
%%! +S 1 +sbwt none
%% Reads scenarios from standard input, plays them on OTP's `supervisor`, and prints their traces.
%% main.rs describes the traces, and scenario.rs the scenarios.
%%
%% The arguments name the differences to imitate. An imitation changes child specs, start functions
%% and workers, or calls the supervisor's API. It never changes the supervisor.
%%
%% Each scenario has a player process and an ETS table, `W` for "world".
-module(otp).
-mode(compile).
-export([main/1, start_child/2, init/1, handle_call/3, handle_cast/2, terminate/2]).

-define(IMITATIONS, [cancel, delay, early, failure, grace, merge, removed, temporary]).
%% The period of scenarios that let it pass, in seconds. OTP's clock cannot be paused.
-define(SHORT_PERIOD, 10).

main(Arguments) ->
    logger:set_primary_config(level, none),
    Imitations = [list_to_atom(Name) || Name <- Arguments],
    [] = Imitations -- ?IMITATIONS,
    Players = [begin timer:sleep(1), spawn_player(Scenario, Imitations) end || Scenario <- read()],
    [io:format("~s~n", [lists:join(" ", await(Player))]) || Player <- Players].

read() ->
    case io:read('') of
        {ok, Scenario} -> [Scenario | read()];
        eof -> []
    end.

spawn_player(Scenario, Imitations) ->
    spawn_monitor(fun() -> exit({trace, play(Scenario, Imitations, [])}) end).

await({_, Monitor}) ->
    receive
        {'DOWN', Monitor, _, _, {trace, Trace}} -> Trace;
        {'DOWN', Monitor, _, _, Error} -> error(Error)
    after 600000 -> error(scenario_hangs)
    end.

%%% Steps

%% `Survived` lists the steps in which the imitation `early` has found that no limit is exceeded.
play({Nodes, Steps} = Scenario, Imitations, Survived) ->
    process_flag(trap_exit, true),
    W = ets:new(world, [public, ordered_set]),
    Period = case lists:keymember(pass_period, 1, Steps) of true -> ?SHORT_PERIOD; false -> 3600 end,
    ets:insert(W, [{nodes, Nodes}, {imitations, Imitations}, {period, Period}, {player, self()},
                   {survived, Survived}, {activity, 0}]),
    try lists:foreach(fun(Step) -> step(W, Step) end, lists:enumerate(Steps)) of
        ok -> [Word || [Word] <- ets:match(W, {{trace, '_'}, '$1'})]
    catch
        {survived, Number} -> act(W, shutdown), play(Scenario, Imitations, [Number | Survived])
    end.

step(W, {Number, {Action, Starts}}) ->
    ets:insert(W, [{step, Number}, {starts, Starts}]),
    act(W, Action),
    settle(W),
    log(W, "=" ++ lists:join(",", running_below(W, "r"))).

act(W, start) ->
    start_child(W, "r");
act(W, shutdown) ->
    with_supervisor(W, "r", fun(Root) -> end_and_wait(Root, fun() -> exit(Root, shutdown) end) end);
act(W, {add, Path}) ->
    is_up(W, Path) orelse
        with_supervisor(W, parent(Path), fun(Pool) -> supervisor:start_child(Pool, [Path]) end);
act(W, {remove, Path}) ->
    is_up(W, Path) andalso
        supervisor:terminate_child(find(W, {supervisor, parent(Path)}), find(W, {up, Path}));
act(W, {Request, Path}) when Request == terminate_child; Request == restart_child ->
    with_supervisor(W, parent(Path), fun(Sup) ->
        is_removed(W, Sup, Path) andalso supervisor:delete_child(Sup, Path),
        log(W, ":" ++ atom_to_list(request(W, Request, Sup, Path)))
    end);
act(W, {exits, [{Path, _} | _] = Exits}) ->
    with_supervisor(W, parent(Path), fun(Sup) ->
        sys:suspend(Sup, infinity),
        end_together(W, Sup, [Exit || {Worker, _} = Exit <- Exits, is_up(W, Worker)]),
        proceed(W, Sup, fun() -> sys:resume(Sup, infinity) end)
    end);
act(W, {exits_during_start, {Path, _} = First, Others}) ->
    case end_until_held(W, First) of
        none -> ok;
        Held ->
            Release = fun() -> Held ! release end,
            with_supervisor(W, parent(Path), fun(Sup) ->
                [end_during_restart(W, Sup, Exit) || {Worker, _} = Exit <- Others, is_up(W, Worker)],
                proceed(W, Sup, Release)
            end) == none andalso Release()
    end;
act(W, {shutdown_during_start, {Path, _} = Exit}) ->
    case end_until_held(W, Exit) of
        none -> act(W, shutdown);
        Held ->
            imitates(W, cancel) andalso cancel_starts(W, parent(Path)),
            Root = find(W, {supervisor, "r"}),
            end_and_wait(Root, fun() -> exit(Root, shutdown), Held ! release end)
    end;
act(_, pass_period) ->
    %% OTP counts in whole seconds.
    timer:sleep((?SHORT_PERIOD + 1) * 1000);
act(W, pass_delay) ->
    end_delay(W).

request(W, terminate_child, Sup, Path) ->
    case supervisor:terminate_child(Sup, Path) of
        {error, not_found} -> not_found;
        ok ->
            %% OTP would delete the child itself if it knew that it is temporary.
            is_disguised(W, Path) andalso supervisor:delete_child(Sup, Path),
            ets:delete(W, {deferred, Sup, Path}),
            find(W, delayed) == {Sup, Path} andalso end_delay(W),
            ok
    end;
request(W, restart_child, Sup, Path) ->
    case supervisor:restart_child(Sup, Path) of
        {ok, undefined} ->
            case ets:member(W, {deferred, Sup, Path}) of true -> restarting; false -> ignored end;
        {ok, _} -> ok;
        {error, Error} when Error == running; Error == restarting; Error == not_found -> Error;
        {error, _} -> failed
    end.

%% The first exit that needs a restart begins one. The later exits overlap with it, except those of
%% the siblings that it would stop anyway.
end_together(_, _, []) ->
    ok;
end_together(W, Sup, [{First, _} = Exit | Others]) ->
    end_worker(W, Exit),
    case needs_restart(W, Exit) of
        false ->
            remove(W, Sup, First),
            end_together(W, Sup, Others);
        true ->
            begin_delay(W, Sup, First),
            [case restarts_with(W, Path, First) of
                 true -> end_worker(W, Other);
                 false -> end_during_restart(W, Sup, Other)
             end || {Path, _} = Other <- Others]
    end.

end_during_restart(W, Sup, {Path, _} = Exit) ->
    case needs_restart(W, Exit) of
        true -> ets:insert(W, [{{overlapping, find(W, {up, Path})}, Path}, {{first_restart, Sup}, true}]);
        false -> remove(W, Sup, Path)
    end,
    end_worker(W, Exit).

end_worker(W, {Path, Cause}) ->
    [{_, Pid}] = ets:take(W, {up, Path}),
    end_and_wait(Pid, fun() ->
        case {is_disguised(W, Path), Cause} of
            {true, _} -> gen_server:cast(Pid, normal);
            {false, kill} -> exit(Pid, kill);
            {false, _} -> gen_server:cast(Pid, Cause)
        end
    end).

end_and_wait(Pid, End) ->
    Monitor = monitor(process, Pid),
    End(),
    receive {'DOWN', Monitor, _, _, _} -> ok end.

%% Ends a worker. Returns the process whose start is then held, or `none`.
end_until_held(W, Exit) ->
    act(W, {exits, [Exit]}),
    {Settler, Monitor} = spawn_monitor(fun() -> settle(W) end),
    receive
        {held, Held} -> exit(Settler, kill), demonitor(Monitor, [flush]), Held;
        {'DOWN', Monitor, _, _, normal} -> none
    end.

%% Returns once all supervisors are idle: each has answered twice, and nothing happened meanwhile.
settle(W) ->
    Before = find(W, activity),
    [try sys:get_state(Sup, infinity) catch exit:_ -> ended end
     || _ <- [1, 2], [Sup] <- ets:match(W, {{supervisor, '_'}, '$1'})],
    find(W, activity) == Before orelse settle(W).

running_below(W, Path) ->
    case with_supervisor(W, Path, fun supervisor:which_children/1) of
        none -> [];
        Children ->
            Paths = [find(W, {path, Pid}) || {_, Pid, _, _} <- Children, is_pid(Pid)],
            lists:sort(Paths ++ lists:append([running_below(W, Child) || Child <- Paths]))
    end.

%% Adds a word to the trace, after the workers that were killed since the last one.
log(W, Word) ->
    lock_trace(W),
    Killed = [[$x | Path] || [Path, Pid] <- ets:match(W, {{up, '$1'}, '$2'}),
                             not is_process_alive(Pid), ets:take(W, {up, Path}) /= []],
    [ets:insert(W, {{trace, ets:update_counter(W, activity, 1)}, Each}) || Each <- Killed ++ [Word]],
    ets:delete(W, trace_lock).

%% The workers of a pool stop concurrently.
lock_trace(W) ->
    ets:insert_new(W, {trace_lock}) orelse begin erlang:yield(), lock_trace(W) end.

%%% Children

%% The start function of all children. It runs in their supervisor.
start_child(W, Path) ->
    ets:update_counter(W, activity, 1),
    Sup = self(),
    IsSkipped = is_cancelled(W, Sup) orelse is_removed(W, Sup, Path) orelse is_merged(W, Path)
        orelse defer(W, Sup, Path),
    case IsSkipped orelse start_link(W, Path, kind(W, Path)) of
        true -> ignore;
        {ok, Pid} -> ets:insert(W, {{path, Pid}, Path}), {ok, Pid};
        ignore -> remove(W, Sup, Path), ignore;
        Error ->
            IsRestart = find(W, {supervisor, parent(Path)}) == Sup,
            case IsRestart andalso is_disguised(W, Path) of
                true -> remove(W, Sup, Path), end_first_restart(W, Sup), ignore;
                false -> Error
            end
    end.

start_link(W, Path, {worker, _, _}) ->
    gen_server:start_link(?MODULE, {worker, W, Path, self()}, []);
start_link(W, Path, {supervisor, _, _}) ->
    case supervisor:start_link(?MODULE, {supervisor, W, Path}) of
        {ok, Sup} -> watch_exits(W, Sup), ets:insert(W, {{supervisor, Path}, Sup}), {ok, Sup};
        Error -> Error
    end.

init({supervisor, W, Path}) ->
    {supervisor, Strategy, Limit} = kind(W, Path),
    Flags = #{strategy => Strategy, intensity => Limit, period => find(W, period)},
    Specs = [spec(W, Child) || {Child, _, _} <- find(W, nodes), parent(Child) == Path],
    case Strategy of
        simple_one_for_one -> {ok, {Flags, [(hd(Specs))#{start := {?MODULE, start_child, [W]}}]}};
        _ -> {ok, {Flags, Specs}}
    end;
init({worker, W, Path, Sup}) ->
    process_flag(trap_exit, true),
    Starts = find(W, starts),
    ets:insert(W, {starts, lists:keydelete(Path, 1, Starts)}),
    Up = fun() -> ets:insert(W, {{up, Path}, self()}), {ok, {W, Path}} end,
    case proplists:get_value(Path, Starts, ok) of
        ok -> log(W, [$+ | Path]), Up();
        fail -> log(W, [$! | Path]), {stop, refused};
        ignore -> log(W, [$? | Path]), ignore;
        hold ->
            log(W, [$~ | Path]),
            find(W, player) ! {held, self()},
            receive release -> ok end,
            case is_cancelled(W, Sup) of true -> ignore; false -> Up() end
    end.

handle_call(_, _, Worker) -> {reply, ok, Worker}.

handle_cast(Reason, _) -> {stop, Reason, ends_by_itself}.

terminate(_, ends_by_itself) ->
    ok;
terminate(_, {W, Path}) ->
    log(W, [$- | Path]),
    {worker, Stop, _} = kind(W, Path),
    is_too_slow(W, Stop) andalso timer:sleep(infinity),
    Stop == quick orelse timer:sleep(5),
    ets:delete(W, {up, Path}),
    log(W, [$. | Path]).

spec(W, Path) ->
    Spec = #{id => Path, start => {?MODULE, start_child, [W, Path]}, restart => restart_type(W, Path)},
    case kind(W, Path) of
        {supervisor, _, _} -> Spec#{type => supervisor};
        {worker, brutal, _} -> Spec#{shutdown => brutal_kill};
        %% Whether a worker meets its timeout must not depend on the load of the machine.
        {worker, Stop, _} -> Spec#{shutdown => case is_too_slow(W, Stop) of true -> 1000; false -> 600000 end}
    end.

%%% Imitations

imitates(W, Name) -> lists:member(Name, find(W, imitations)).

%% `grace`: a worker that is less than a second late is not killed.
is_too_slow(W, Stop) -> Stop == stuck orelse (Stop == late andalso not imitates(W, grace)).

%% `failure`: a supervisor that gives up is restarted, even if it is transient.
restart_type(W, Path) ->
    {_, Type, {Kind, _, _}} = node(W, Path),
    case {Kind == supervisor andalso imitates(W, failure), is_disguised(W, Path)} of
        {true, _} -> permanent;
        {_, true} -> transient;
        _ -> Type
    end.

%% `temporary`: a temporary worker is disguised as a transient one that never fails.
is_disguised(W, Path) ->
    imitates(W, temporary) andalso element(2, node(W, Path)) == temporary andalso not is_pooled(W, Path).

%% `removed`: a child that has ended without a restart is ignored from then on.
remove(W, Sup, Path) ->
    imitates(W, removed) andalso Path /= "r" andalso not is_pooled(W, Path) andalso
        ets:insert(W, {{removed, Sup, Path}, true}).

is_removed(W, Sup, Path) -> ets:member(W, {removed, Sup, Path}).

%% `merge`: after the first restart, nothing starts while the exit of another sibling is waiting.
is_merged(W, Path) ->
    {messages, Messages} = process_info(self(), messages),
    imitates(W, merge) andalso not ets:member(W, {first_restart, self()}) andalso
        lists:any(fun({'EXIT', Pid, _}) ->
                          Other = find(W, {overlapping, Pid}),
                          Other /= none andalso restarts_with(W, Path, Other);
                     (_) -> false
                  end, Messages).

%% The first restart is over when the supervisor turns to an exit that overlapped with it.
watch_exits(W, Sup) ->
    Watch = fun(State, {in, {'EXIT', Pid, _}}, _) ->
                    ets:update_counter(W, activity, 1),
                    ets:member(W, {overlapping, Pid}) andalso end_first_restart(W, Sup),
                    State;
               (State, _, _) -> State
            end,
    ok = sys:install(Sup, {Watch, none}, infinity).

end_first_restart(W, Sup) ->
    ets:take(W, {first_restart, Sup}) /= [] andalso
        [begin_delay(W, Sup, Path) || [Path] <- ets:match(W, {{overlapping, '_'}, '$1'})].

%% `early`: if overlapping exits exceed the limit, nothing more starts. OTP itself finds out whether
%% they do: the starts are cancelled on trial. If the supervisor survives, the scenario begins again.
proceed(W, Sup, Continue) ->
    Step = find(W, step),
    Overlaps = ets:member(W, {first_restart, Sup}),
    IsTrial = Overlaps andalso imitates(W, early) andalso not lists:member(Step, find(W, survived)),
    IsTrial andalso ets:insert(W, {{cancelled, Sup}, true}),
    Continue(),
    Overlaps andalso settle(W),
    ets:match_delete(W, {{overlapping, '_'}, '_'}),
    IsTrial andalso is_process_alive(Sup) andalso throw({survived, Step}),
    ok.

%% `cancel`: a shutdown cancels all starts. A supervisor that is starting loses its workers by a kill.
cancel_starts(W, Above) ->
    ets:insert(W, {{cancelled, all}, true}),
    IsStarting = with_supervisor(W, Above, fun(_) -> up end) == none,
    Below = fun(Kind) ->
        [Pid || IsStarting, [Path, Pid] <- ets:match(W, {{Kind, '$1'}, '$2'}),
                lists:prefix(Above, Path), is_process_alive(Pid)]
    end,
    %% The supervisors further down must not react to the first kills.
    Suspended = Below(supervisor),
    [sys:suspend(Sup, infinity) || Sup <- Suspended],
    [end_and_wait(Pid, fun() -> exit(Pid, kill) end) || Pid <- Below(up)],
    %% One that gives up ends those below it.
    [try sys:resume(Sup, infinity) catch exit:_ -> ended end || Sup <- Suspended].

is_cancelled(W, Sup) -> ets:member(W, {cancelled, Sup}) orelse ets:member(W, {cancelled, all}).

%% `delay`: a delayed worker and those that restart with it are ignored, and started when the delay ends.
begin_delay(W, Sup, Path) ->
    imitates(W, delay) andalso element(3, kind(W, Path)) andalso ets:insert(W, {delayed, {Sup, Path}}).

defer(W, Sup, Path) ->
    case find(W, delayed) of
        {Sup, Delayed} -> restarts_with(W, Path, Delayed) andalso ets:insert(W, {{deferred, Sup, Path}, true});
        _ -> false
    end.

end_delay(W) ->
    ets:delete(W, delayed),
    [is_process_alive(Sup) andalso supervisor:restart_child(Sup, Path)
     || [Sup, Path] <- ets:match(W, {{deferred, '$1', '$2'}, '_'})],
    ets:match_delete(W, {{deferred, '_', '_'}, '_'}).

%%% The tree

needs_restart(W, {Path, Cause}) ->
    case node(W, Path) of
        {_, permanent, _} -> true;
        {_, transient, _} -> Cause == crash orelse Cause == kill;
        {_, temporary, _} -> false
    end.

%% Whether a restart of `Failed` includes its sibling `Path`.
restarts_with(W, Path, Failed) ->
    case kind(W, parent(Failed)) of
        {_, one_for_all, _} -> true;
        {_, rest_for_one, _} -> Path >= Failed;
        _ -> Path == Failed
    end.

is_pooled(W, Path) -> element(2, kind(W, parent(Path))) == simple_one_for_one.
is_up(W, Path) -> ets:member(W, {up, Path}).
node(W, Path) -> lists:keyfind(Path, 1, find(W, nodes)).
kind(W, Path) -> element(3, node(W, Path)).
parent(Path) -> lists:droplast(Path).

find(W, Key) ->
    case ets:lookup(W, Key) of [{_, Value}] -> Value; [] -> none end.

%% Calls `Do` if the supervisor has completed its start and is alive. Otherwise returns `none`.
with_supervisor(W, Path, Do) ->
    Sup = find(W, {supervisor, Path}),
    case is_pid(Sup) andalso is_process_alive(Sup) of true -> Do(Sup); false -> none end.
