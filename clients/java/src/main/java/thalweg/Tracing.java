package thalweg;

import java.lang.System.Logger;
import java.lang.System.Logger.Level;
import java.lang.reflect.InvocationHandler;
import java.lang.reflect.Method;
import java.lang.reflect.Proxy;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Carries OpenTelemetry's trace from a producer to a handler, as W3C's {@code traceparent}. Calls its API by
 * reflection, so that the library does not depend on it.
 *
 * <p>Holds: a failure of OpenTelemetry fails neither a record nor a handler.
 */
final class Tracing {
    private static final Logger LOG = System.getLogger("thalweg");
    private static final String TRACEPARENT = "traceparent";
    private static final Runnable NOTHING = () -> {};

    /** Empty if the program does not have OpenTelemetry. */
    private static final Optional<Tracing> OF_PROGRAM = find(Tracing.class.getClassLoader());

    private final Object propagator;
    private final Object setter;
    private final Object getter;
    private final Method current;
    private final Method makeCurrent;
    private final Method inject;
    private final Method extract;
    private final AtomicBoolean hasWarned = new AtomicBoolean();

    private Tracing(ClassLoader loader) throws ReflectiveOperationException {
        Class<?> w3c = Class.forName("io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator", true, loader);
        Class<?> context = Class.forName("io.opentelemetry.context.Context", true, loader);
        Class<?> setterType = Class.forName("io.opentelemetry.context.propagation.TextMapSetter", true, loader);
        Class<?> getterType = Class.forName("io.opentelemetry.context.propagation.TextMapGetter", true, loader);
        propagator = w3c.getMethod("getInstance").invoke(null);
        setter = Proxy.newProxyInstance(loader, new Class<?>[] {setterType}, Tracing::accessCarrier);
        getter = Proxy.newProxyInstance(loader, new Class<?>[] {getterType}, Tracing::accessCarrier);
        current = context.getMethod("current");
        makeCurrent = context.getMethod("makeCurrent");
        inject = w3c.getMethod("inject", context, Object.class, setterType);
        extract = w3c.getMethod("extract", context, Object.class, getterType);
    }

    static Optional<Tracing> find(ClassLoader loader) {
        try {
            return Optional.of(new Tracing(loader));
        } catch (ClassNotFoundException absent) {
            return Optional.empty();
        } catch (ReflectiveOperationException | LinkageError misfit) {
            LOG.log(Level.WARNING, "tracing is disabled: use version 1 of OpenTelemetry's API", misfit);
            return Optional.empty();
        }
    }

    /** That of the current span; an empty text if there is none. */
    static String traceparent() {
        return OF_PROGRAM.isPresent() ? OF_PROGRAM.get().inject() : "";
    }

    /** Calls a handler in the trace of its record. */
    static <E extends Exception> void handle(Worker.Handler<StreamRecord, E> handler, StreamRecord record) throws E {
        Runnable leave = OF_PROGRAM.isPresent() ? OF_PROGRAM.get().enter(record) : NOTHING;
        try {
            handler.handle(record);
        } finally {
            leave.run();
        }
    }

    private String inject() {
        Map<String, String> carrier = new HashMap<>();
        try {
            inject.invoke(propagator, current.invoke(null), carrier, setter);
        } catch (ReflectiveOperationException failure) {
            warn(failure);
        }
        return carrier.getOrDefault(TRACEPARENT, "");
    }

    /** Makes the trace of the record the current one, until the result is run. */
    private Runnable enter(StreamRecord record) {
        Optional<String> traceparent = record.headerText(TRACEPARENT);
        if (traceparent.isEmpty()) {
            return NOTHING;
        }
        try {
            // The propagator ignores a value that is malformed.
            Map<String, String> carrier = Map.of(TRACEPARENT, traceparent.get());
            Object context = extract.invoke(propagator, current.invoke(null), carrier, getter);
            AutoCloseable scope = (AutoCloseable) makeCurrent.invoke(context);
            return () -> close(scope);
        } catch (ReflectiveOperationException failure) {
            warn(failure);
            return NOTHING;
        }
    }

    private void close(AutoCloseable scope) {
        try {
            scope.close();
        } catch (Exception failure) {
            warn(failure);
        }
    }

    private void warn(Exception failure) {
        if (!hasWarned.getAndSet(true)) {
            LOG.log(Level.WARNING, "OpenTelemetry failed, so some records have no trace context", failure);
        }
    }

    /** The methods of {@code TextMapSetter} and {@code TextMapGetter}, for a carrier that is a map. */
    @SuppressWarnings("unchecked")
    private static Object accessCarrier(Object proxy, Method method, Object[] arguments) throws Throwable {
        return switch (method.getName()) {
            case "set" -> ((Map<Object, Object>) arguments[0]).put(arguments[1], arguments[2]);
            case "get" -> ((Map<?, ?>) arguments[0]).get(arguments[1]);
            case "keys" -> ((Map<?, ?>) arguments[0]).keySet();
            case "equals" -> proxy == arguments[0];
            case "hashCode" -> System.identityHashCode(proxy);
            case "toString" -> "the carrier of thalweg";
            default -> InvocationHandler.invokeDefault(proxy, method, arguments);
        };
    }
}
