
# Completes the names of streams where a command takes one.
function __fish_streamkeeper_streams
    streamkeeper list --no-auto-paginate --retry-for 0s -- (commandline -ct) 2>/dev/null
end

complete -c streamkeeper -f -n "__fish_streamkeeper_using_subcommand append pub read cat tail head info trim erase close delete rm fork list ls" -a "(__fish_streamkeeper_streams)"
